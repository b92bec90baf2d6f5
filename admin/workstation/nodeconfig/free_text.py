"""Refuse the texts of a topology that a rendered file cannot hold, and name their place.

The topology's reader gives names and addresses a narrow pattern. Agents' parameters and settings can be any line of
printable ASCII, so each one that reaches a file is listed here with that file's format from :mod:`.quoting`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator

from quorate.admin.workstation.nodeconfig import policies, quoting
from quorate.admin.workstation.nodeconfig.quoting import Unquotable
from quorate.admin.workstation.nodeconfig.site import Deployed, Site
from quorate.lib.system.addresses import numeric

Format = Callable[[str], str]
Use = tuple[str, str, Format]
"""The place of a text in the topology, the text, and a format in which it is written."""

_SETTINGS: dict[str, Format] = {
    "corosync": quoting.corosync_value,
    "galera": quoting.option_value,
    "haproxy": quoting.haproxy_words,
    "memcached": quoting.memcached_value,
    "openstack": quoting.oslo_expression,
    "rabbitmq": quoting.rabbitmq_value,
    "rabbitmq-env": quoting.shell,
}
_HAPROXY_SECTIONS = re.compile(
    "defaults|frontend|backend|listen|peers|resolvers|userlist|mailers|cache|program|ring|http-errors|fcgi-app|"
    "log-forward|crt-store|traces|acme"
)


def check(site: Site) -> None:
    """Raise Problem for the first text of *site* that would not stay the same text in a rendered file."""
    for place, text, write in (*_parameters(site), *_settings(site)):
        try:
            write(text)
        except Unquotable as reason:
            raise site.topology.problem(place, str(reason)) from None
    for keyword in site.config.options("haproxy"):
        if _HAPROXY_SECTIONS.fullmatch(keyword):
            raise site.topology.problem(
                f"config.haproxy.{keyword}", "would begin another section; use only keywords of 'global'"
            )


def _parameters(site: Site) -> Iterator[Use]:
    for service in site.services.values():
        for name, write in _parameter_formats(site, service):
            if text := service.parameters.get(name):
                yield f"services.{service.name}.parameters.{name}", text, write
        for section, option, text in service.agent.settings:
            yield f"services.{service.name}.settings.{section}.{option}", text, quoting.oslo_expression
    if socket := site.proxy_parameters.get("socket"):
        yield "frontend.haproxy.parameters.socket", socket, _socket


def _parameter_formats(site: Site, service: Deployed) -> Iterator[tuple[str, Format]]:
    yield "user", _account
    if service.project:
        yield "config", _plain_path
    if service.is_http:
        yield "host_header", _authority
        yield "ca_file", quoting.oslo_literal
        if service.name in site.proxied:
            yield "probe_path", _request_target
    if service.name == "galera":
        yield "log", _path
        yield "log", quoting.option_value
        yield "socket", quoting.option_value
    if service.name == "ndb-sql":
        yield "log", _path
        yield "log", quoting.logrotate_path
    if service.name == "rabbitmq":
        yield "vhosts", _first_vhost


def _settings(site: Site) -> Iterator[Use]:
    for path, text in site.config.settings:
        place = f"config.{'.'.join(path)}"
        yield place, text, _SETTINGS[path[0]]
        if path[:2] == ("openstack", "keystone") and path[-1] == "key_repository":
            yield place, text, _key_directory
        if path[0] == "openstack" and path[1] in policies.RULES and path[2:] == ("oslo_policy", "policy_dirs"):
            yield place, text, _policy_directory
        if path[0] == "galera" and path[-1].replace("-", "_") == "wsrep_sst_receive_address":
            # The host in this address becomes a part of the variable sockopt, which Galera's SST script passes to the
            # shell's eval.
            yield place, text, _authority


def _account(text: str) -> str:
    if re.fullmatch(r"\w[\w.@-]*", text) is None:
        raise Unquotable("is not the name of an account; use only letters, digits and _-.@")
    return text


def _path(text: str) -> str:
    if not text.startswith("/") or ".." in text.split("/"):
        raise Unquotable("must be an absolute path without '..'")
    return text


def _plain_path(text: str) -> str:
    return quoting.plain_word(_path(text))


def _socket(text: str) -> str:
    # A socket's path (sun_path) is limited to 108 bytes, and HAProxy first binds the longer path PATH.PID.tmp.
    if len(text) > 95 or text.endswith("/"):
        raise Unquotable("must name a file in at most 95 characters, because it is a UNIX socket")
    return _plain_path(text)


def _key_directory(text: str) -> str:
    if "$" in text:
        raise Unquotable("contains '$', so Keystone would look for the keys in another place; write the path in full")
    return text


def _policy_directory(text: str) -> str:
    if not text or "$" in text:
        raise Unquotable("must name a directory without '$', because the hypervisors' policy is installed there")
    return text


def _authority(text: str) -> str:
    if not numeric(text) and re.fullmatch(r"([\w.-]+|\[[\da-fA-F:.]+\])(:\d+)?", text) is None:
        raise Unquotable("must be a host name or an IP address, optionally with a port")
    return text


def _request_target(text: str) -> str:
    if " " in text:
        raise Unquotable("contains a space, which would end the path in HAProxy's request; write %20")
    return text


def _first_vhost(text: str) -> str:
    return quoting.rabbitmq_value(next(iter(text.split()), "/"))
