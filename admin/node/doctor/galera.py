"""The check of MariaDB's wsrep and durability settings, in the option files and in the running server.

See https://mariadb.com/kb/en/configuring-mariadb-galera-cluster/.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from quorate.admin.node.doctor.model import Check, Finding, Severity, disagreements
from quorate.admin.node.doctor.node import Node, Service
from quorate.admin.node.doctor.packages import missing
from quorate.agents.common.sql_monitor import SqlMonitor
from quorate.agents.galera.client import GaleraClient
from quorate.agents.galera.layout import require_reachable, server_options
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import OcfError
from quorate.lib.redact import redact
from quorate.lib.system.host import Result

# An option without a value is on.
_ON = ("ON", "1", "TRUE", "YES", "")
_OFF = ("OFF", "0", "FALSE", "NO")


@dataclass(frozen=True)
class Setting:
    """MariaDB's *default*, the *accepted* values with the recommended one first, and the *risk* of any other."""

    default: str
    accepted: tuple[str, ...]
    risk: str
    severity: Severity = Severity.ERROR


_SETTINGS = {
    "wsrep_on": Setting("OFF", _ON, "nothing is replicated"),
    "binlog_format": Setting("MIXED", ("ROW",), "Galera supports only row-based replication"),
    "default_storage_engine": Setting("InnoDB", ("InnoDB",), "new tables are not replicated"),
    "innodb_autoinc_lock_mode": Setting("1", ("2",), "parallel appliers can deadlock"),
    "innodb_flush_log_at_trx_commit": Setting("1", ("1", "3"), "a power loss on all nodes loses acknowledged commits"),
    "innodb_doublewrite": Setting("ON", (*_ON, "FAST"), "a power loss can leave corrupt pages"),
    # Nova's requests fail with snapshot isolation: https://bugs.launchpad.net/nova/+bug/2116186
    "innodb_snapshot_isolation": Setting(
        "OFF", _OFF, "concurrent updates of a row make Nova's requests fail", Severity.WARNING
    ),
    "wsrep_ignore_apply_errors": Setting(
        "7", ("0",), "a member that fails a DDL statement loses data", Severity.WARNING
    ),
    "wsrep_new_cluster": Setting("OFF", _OFF, "a start outside Pacemaker bootstraps a second cluster"),
    "pc.ignore_sb": Setting("false", ("false", *_OFF), "both sides of a partition accept writes"),
    "pc.ignore_quorum": Setting("false", ("false", *_OFF), "both sides of a partition accept writes"),
}
_SHARED = {"wsrep_cluster_name": "my_wsrep_cluster"}
_SST_PROGRAMS = {
    "rsync": {"rsync": "rsync"},
    "mariabackup": {"mariabackup": "mariadb-backup", "socat": "socat"},
}
_NAMES = ", ".join(f"'{name}'" for name in (*_SETTINGS, "wsrep_provider_options"))
_QUERY = f"SHOW GLOBAL VARIABLES WHERE Variable_name IN ({_NAMES})"


def wrong_settings(options: Mapping[str, str], *, use_defaults: bool) -> dict[str, str]:
    """Return the unsafe values in *options* by name. With *use_defaults*, an absent option has MariaDB's default."""
    values = {name: setting.default for name, setting in _SETTINGS.items() if use_defaults}
    for name, value in options.items():
        negated = name.removeprefix("skip_").removeprefix("disable_")
        values[negated] = value if negated == name else "OFF"
    pairs = (option.partition("=") for option in options.get("wsrep_provider_options", "").split(";"))
    values.update((name.strip(), value.strip()) for name, _, value in pairs)
    return {
        name: values[name]
        for name, setting in _SETTINGS.items()
        if name in values and values[name].upper() not in map(str.upper, setting.accepted)
    }


def _inspect(node: Node) -> Iterator[Finding]:
    for service in node.services("galera"):
        # Skip a server that is not installed, which the check `packages` reports.
        if service.is_ours and not node.host.files.executable(service.get("binary")):
            continue
        usage = _usage(node, service)
        if error := _option_error(usage):
            fix = "correct the option files; give the option of a plugin from INSTALL PLUGIN the prefix 'loose-'"
            yield Finding("options", f"the server rejects its options: {error}", fix)
            continue
        options = server_options(node.host, service.agent.params, node.deadline())
        # Skip a server that has wsrep_on off and does not run under a Galera agent: it is not meant to replicate.
        if not service.resource.agent.endswith(":galera") and options.get("wsrep_on", "OFF").upper() in _OFF:
            continue
        if not options:
            command = f"{service.get('binary')} --print-defaults"
            fix = f"correct the option files, so that {service.get('user')} can run '{command}'"
            yield Finding("options", f"'{command}' failed or printed no options", fix, Severity.UNKNOWN)
            continue
        node.facts.setdefault("galera", {}).update(
            {name: options.get(name, default) for name, default in _SHARED.items()}
        )
        # This default depends on the version, and servers before 10.11.8 lack the option.
        if isolation := re.search(r"(?m)^innodb-snapshot-isolation +(\w+)", usage.out):
            options["innodb_snapshot_isolation"] = "ON" if isolation[1] in _ON else "OFF"
        configured = wrong_settings(options, use_defaults=True)
        for name, value in configured.items():
            setting = _SETTINGS[name]
            place = "wsrep_provider_options" if "." in name else "[mysqld]"
            fix = f"set {name}={setting.accepted[0]} in {place}, then restart {service.resource.id} on this node"
            yield Finding(name, f"{name} is {value or 'ON'}: {setting.risk}", fix, setting.severity)
        yield from _replication(node, service, options)
        yield from _running_server(node, service, configured)


def _usage(node: Node, service: Service) -> Result:
    """Run the server's ``--help --verbose``, which validates the options and lists the resulting values."""
    # Name a data directory that does not exist, because the server would try to lock the files in the real one.
    isolated = ("--datadir=/nonexistent", "--skip-log-error", "--skip-log-bin", "--wsrep-on=OFF")
    argv = [service.get("binary"), "--help", "--verbose", *service.get("options").split(), *isolated]
    return node.host.run(argv, timeout=node.deadline().remaining(), user=service.get("user"), env={})


def _option_error(usage: Result) -> str:
    """Return the first error that the server reports for its options, or ""."""
    # After a syntax error in an included file, the server ignores the rest of that file and exits with 0.
    errors = re.findall(r"(?m)^error: (.*)", usage.err)
    if usage.rc:
        errors += re.findall(r"\[ERROR\] \S+: (.*)", usage.err)
    return redact(errors[0]) if errors else ""


def _replication(node: Node, service: Service, options: dict[str, str]) -> Iterator[Finding]:
    provider = options.get("wsrep_provider", "none")
    if provider.lower() == "none":
        fix = "set wsrep_provider to the path of libgalera_smm.so in [mysqld]"
        yield Finding("wsrep_provider", "wsrep_provider is not set: nothing is replicated", fix)
    elif provider.startswith("/") and not node.host.files.exists(provider):
        yield missing(provider, "wsrep_provider", "galera-4, or correct the path")
    members = options.get("wsrep_cluster_address", "").partition("?")[0]
    if members == "gcomm://" or (not members and len(service.peers) > 1):
        risk = "a start outside Pacemaker bootstraps a second cluster" if members else "crash recovery fails"
        nodes = ",".join(service.peers or node.addresses) or "NODE,NODE,NODE"
        fix = f"set wsrep_cluster_address=gcomm://{nodes} in [mysqld]"
        yield Finding("wsrep_cluster_address", f"wsrep_cluster_address lists no nodes: {risk}", fix)
    method = options.get("wsrep_sst_method", "rsync")
    if method != "skip" and not node.which(f"wsrep_sst_{method}"):
        yield missing(f"wsrep_sst_{method}", f"wsrep_sst_method={method}", "that script, or correct the option")
    for program, package in _SST_PROGRAMS.get(method, {}).items():
        if not node.which(program):
            yield missing(program, f"wsrep_sst_method={method}", package)
    if len(service.peers) > 1 and node.name in service.peers:
        try:
            require_reachable(options, service.peers[node.name], int(service.get("group_port")))
        except OcfError as error:
            problem, _, fix = error.reason.partition(": ")
            yield Finding("gmcast.listen_addr", f"{problem}, where the peers do not connect", fix)


def _running_server(node: Node, service: Service, reported: Mapping[str, str]) -> Iterator[Finding]:
    """Report values that differ from the option files, after SET GLOBAL or a correction without a restart."""
    if not node.host.files.exists(service.get("socket")):
        return
    try:
        variables = GaleraClient(SqlMonitor(node.host, service.agent.params)).variables(_QUERY, node.deadline())
    except HealthCheckError as error:
        # Ignore a refused connection, because a crashed server leaves its socket behind.
        if not error.refused:
            fix = "run the doctor again when the server accepts the monitor's login"
            yield Finding("server", f"cannot read the running server's settings: {error.detail}", fix, Severity.UNKNOWN)
        return
    for name, value in wrong_settings(variables, use_defaults=False).items():
        if name not in reported:
            fix = f"restart {service.resource.id} on this node: the option files are correct"
            setting = _SETTINGS[name]
            yield Finding(name, f"{name} is {value} in the running server: {setting.risk}", fix, setting.severity)


def _compare(facts: Mapping[str, Any]) -> Iterator[Finding]:
    for name, groups in disagreements(facts):
        values = "; ".join(f"{value} on {', '.join(nodes)}" for value, nodes in groups.items())
        yield Finding(name, f"{name} differs, so the nodes refuse each other: {values}", "use one value on all nodes")


GALERA = Check("galera", _inspect, _compare)
