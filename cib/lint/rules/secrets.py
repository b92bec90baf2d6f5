"""Rules about secrets in the CIB, which is stored on every node, readable by haclient and included in reports."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib.formats import secret
from quorate.cib.lint.rule import ERROR, WARNING, Context, Violation, rule
from quorate.cib.query.nvpairs import Pair

_DEFAULT_PASSWORDS = {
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


def _secrets(context: Context) -> Iterator[tuple[str, Pair]]:
    for primitive in context.cib.primitives:
        for pair in primitive.parameters.values():
            if pair.value and secret.refusal_reason(pair.name, pair.value) is not None:
                yield primitive.id, pair


@rule(
    "secret-in-parameter",
    WARNING,
    "a resource parameter contains a secret",
    why="The CIB is stored on every node and included in support reports. Anyone who can read it can use the secret.",
    fix="store the secret in a file on the nodes: use passwd_script for fence agents, otherwise the service's "
    "configuration",
)
def secret_in_parameter(context: Context) -> Iterator[Violation]:
    for owner, pair in _secrets(context):
        yield Violation(pair.element, f"{owner}: {pair.name} contains a plain-text secret")


@rule(
    "secret-default",
    ERROR,
    "a well-known default password is used",
    why="Anyone with network access to the device or service can log in. With a fencing device, they can power off "
    "nodes.",
    fix="change the password, and store the new one in a file on the nodes",
)
def secret_default(context: Context) -> Iterator[Violation]:
    for owner, pair in _secrets(context):
        if pair.value in _DEFAULT_PASSWORDS or pair.value.lower() in _DEFAULT_PASSWORDS:
            yield Violation(pair.element, f"{owner}: {pair.name} is a well-known default password")


@rule(
    "secret-in-attribute",
    WARNING,
    "a node attribute, property, default or alert contains a secret",
    why="The CIB is stored on every node and included in support reports.",
    fix="store the secret in a file on the nodes",
)
def secret_in_attribute(context: Context) -> Iterator[Violation]:
    configuration = context.cib.configuration
    for path in (
        "nodes//nvpair",
        "crm_config//nvpair",
        "alerts//nvpair",
        "alerts//recipient",
        "rsc_defaults//nvpair",
        "op_defaults//nvpair",
    ):
        for element in configuration.iterfind(path):
            name = element.get("name", str(element.tag))
            text = element.get("value", "")
            if text and secret.refusal_reason(name, text) is not None:
                yield Violation(element, f"{name} contains a plain-text secret")


RULES = (secret_in_parameter, secret_default, secret_in_attribute)
