"""Rules about secrets: the CIB is read by every node, by group haclient, and by everybody who gets a report."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib import secret
from quorate.cib.lint.rule import ERROR, WARNING, Hit, Subject, rule
from quorate.cib.query.nvpairs import Pair
from quorate.lib.redact import find_secrets

_KNOWN = {
    "password",
    "passwd",
    "pass",
    "secret",
    "admin",
    "admin123",
    "administrator",
    "root",
    "calvin",
    "changeme",
    "hacluster",
    "123456",
    "redhat",
    "default",
    "apc",
    "ADMIN",
    "PASSW0RD",
    "passw0rd",
    "guest",
    "linux",
    "test",
    "letmein",
    "superuser",
    "toor",
}


def _secrets(subject: Subject) -> Iterator[tuple[str, Pair]]:
    for primitive in subject.facts.primitives:
        for pair in primitive.parameters.values():
            if pair.value and secret.objection(pair.name, pair.value) is not None:
                yield primitive.id, pair


@rule(
    "secret-in-parameter",
    WARNING,
    "a secret in plain sight",
    why="The CIB is on every node and in every report that is sent to somebody. Who reads it can use the secret.",
    fix="keep it in a file on the node: passwd_script for fence agents, the service's own configuration otherwise",
)
def secret_in_parameter(subject: Subject) -> Iterator[Hit]:
    for owner, pair in _secrets(subject):
        yield Hit(pair.element, f"{owner}: {pair.name} is a secret in the CIB")


@rule(
    "secret-default",
    ERROR,
    "a password that everybody knows",
    why="It is the one that the maker delivers: whoever reaches the device in the network can switch the node off.",
    fix="change it on the device, and keep the new one in a file on the nodes",
)
def secret_default(subject: Subject) -> Iterator[Hit]:
    for owner, pair in _secrets(subject):
        if pair.value in _KNOWN or pair.value.lower() in _KNOWN:
            yield Hit(pair.element, f"{owner}: {pair.name} is a password that everybody knows")


@rule(
    "secret-in-attribute",
    WARNING,
    "a secret in a node's attributes, in defaults or in an alert",
    why="The CIB is on every node and in every report that is sent to somebody.",
    fix="keep it in a file on the node",
)
def secret_in_attribute(subject: Subject) -> Iterator[Hit]:
    configuration = subject.facts.configuration
    for path in (
        "nodes//nvpair",
        "crm_config//nvpair",
        "alerts//nvpair",
        "alerts//recipient",
        "rsc_defaults//nvpair",
        "op_defaults//nvpair",
    ):
        for element in configuration.iterfind(path):
            name, text = element.get("name", str(element.tag)), element.get("value", "")
            if text and secret.objection(name, text) is not None:
                yield Hit(element, f"{name} is a secret in the CIB")


@rule(
    "secret-in-container-options",
    WARNING,
    "a secret in a bundle's options or environment",
    why="It is in the CIB and on the command line of every replica, where every user of the host can read it.",
    fix="mount a file with the secret (storage-mapping), or use the engine's secrets",
)
def secret_in_container_options(subject: Subject) -> Iterator[Hit]:
    for bundle in subject.facts.containers:
        for child in bundle.element if bundle.kind == "bundle" else ():
            for name in ("options", "run-command"):
                secrets = find_secrets(child.get(name, ""))
                if secrets:
                    yield Hit(child, f"bundle {bundle.id}: {name} has {secrets[0][0]} in it")


RULES = (secret_in_parameter, secret_default, secret_in_attribute, secret_in_container_options)
