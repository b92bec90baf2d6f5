"""The check that each service could read its configuration at its next start.

Each file is read by its own program's parser. The check ``galera`` does this for MariaDB, and ``packages`` reports a
program or a file that is missing.
"""

from __future__ import annotations

import ast
import json
import re
from collections.abc import Iterator

from quorate.admin.node.doctor.model import Check, Finding, Severity
from quorate.admin.node.doctor.node import COROSYNC_CONF, HORIZON, TIMEOUT, Node, Service
from quorate.agents.ndb.sql import OPTION_FILE
from quorate.agents.openstack.apache.server import Apache
from quorate.agents.openstack.http_service import HttpService
from quorate.lib.scripts import read_script
from quorate.lib.system.host import TIMED_OUT, Result
from quorate.lib.system.process import BASE_PATH

RABBITMQ = "/etc/rabbitmq"
RABBITMQ_RELEASES = "/usr/lib/rabbitmq/lib"
_ENVIRONMENT = {"PATH": BASE_PATH, "LC_ALL": "C.UTF-8"}
_COROSYNC_LOGGING = re.compile(r"^logging\s*\{.*?^\}", re.MULTILINE | re.DOTALL)
_NO_LOGGING = "\nlogging {\nto_syslog: no\n}\n"


def _inspect(node: Node) -> Iterator[Finding]:
    yield from _corosync(node)
    # Several services of a project share one file.
    oslo_files = {}
    for service in filter(node.has_account, node.services()):
        if service.name == "dashboard":
            yield from _horizon(node)
        elif service.name == "haproxy":
            yield from _haproxy(node, service)
        elif service.name == "rabbitmq":
            yield from _rabbitmq(node, service)
        elif service.name == "ndb-sql":
            yield from _mysql(node, service)
        elif getattr(service.agent, "project", "") and node.host.files.exists(service.get("config")):
            oslo_files[service.get("config")] = service.get("user")
        if isinstance(service.agent, HttpService) and isinstance(service.agent.server, Apache):
            yield from _apache(node, service.agent.server)
    for path, user in oslo_files.items():
        yield from _oslo(node, path, user)


def _rejected(path: str, reader: str, cause: str) -> Finding:
    fix = "correct the file before the service restarts. 'quorate deploy' restores a file that it has written"
    return Finding(path, f"{reader} cannot read {path}: {cause}", fix)


def _unchecked(path: str, cause: str) -> Finding:
    return Finding(
        path, f"{path} was not parsed: {cause}", "remove the cause and run the doctor again", Severity.UNKNOWN
    )


def _verdict(path: str, reader: str, result: Result) -> Iterator[Finding]:
    """Yield the finding of a program that exits with an error if it rejects *path*."""
    if result.rc == TIMED_OUT:
        yield _unchecked(path, f"{reader} has not finished in time")
    elif result.rc:
        lines = (result.err + result.out).splitlines()
        first = next((number for number, line in enumerate(lines) if re.search("error|alert", line, re.I)), 0)
        yield _rejected(path, reader, " ".join(lines[first : first + 2])[:400] or f"exit code {result.rc}")


def _files_in(node: Node, directory: str, suffix: str) -> list[str]:
    names = node.host.files.listdir(directory) if node.host.files.exists(directory) else []
    return [f"{directory}/{name}" for name in sorted(names) if name.endswith(suffix)]


def _corosync(node: Node) -> Iterator[Finding]:
    text = node.read(COROSYNC_CONF)
    if not text or not node.which("corosync"):
        return
    # Turn logging off, or the test would write an exit message to the running Corosync's log. Line numbers are
    # preserved.
    silent = _COROSYNC_LOGGING.sub(lambda section: "\n" * section[0].count("\n"), text) + _NO_LOGGING
    argv = ["corosync", "-t", "-f", "-c", "/dev/stdin"]
    result = node.host.run(argv, timeout=TIMEOUT, env=_ENVIRONMENT, stdin=silent.encode())
    named = Result(result.rc, result.out, result.err.replace("/dev/stdin:", "line "))
    yield from _verdict(COROSYNC_CONF, "Corosync", named)


def _haproxy(node: Node, service: Service) -> Iterator[Finding]:
    path = service.get("config")
    if node.host.files.exists(path) and node.host.files.executable(service.get("binary")):
        yield from _verdict(path, "HAProxy", node.run(service.get("binary"), "-c", "-f", path))


def _apache(node: Node, server: Apache) -> Iterator[Finding]:
    program = server.program
    if node.host.files.exists(program.config) and node.host.files.executable(program.binary):
        yield from _verdict(program.config, "Apache", program.test_configuration(node.deadline()))


def _mysql(node: Node, service: Service) -> Iterator[Finding]:
    if node.host.files.exists(OPTION_FILE) and node.host.files.executable(service.get("binary")):
        argv = [service.get("binary"), f"--defaults-file={OPTION_FILE}", "--print-defaults"]
        result = node.host.run(argv, timeout=TIMEOUT, user=service.get("user"), env=_ENVIRONMENT)
        # Discard the server's standard output, which lists the options and may include a password.
        yield from _verdict(OPTION_FILE, "MySQL", Result(result.rc, "", result.err))


def _rabbitmq(node: Node, service: Service) -> Iterator[Finding]:
    releases = [path for path in _files_in(node, RABBITMQ_RELEASES, "") if "/rabbitmq_server-" in path]
    if not releases:
        return
    plugins = f"{releases[-1]}/plugins"
    command = ["sh", "-c", read_script(__name__, "parse_rabbitmq_conf.sh"), "sh", plugins]
    paths = [f"{RABBITMQ}/rabbitmq.conf", *_files_in(node, f"{RABBITMQ}/conf.d", ".conf")]
    for path in filter(node.host.files.exists, paths):
        result = node.host.run([*command, path], timeout=TIMEOUT, user=service.get("user"), env=_ENVIRONMENT)
        if result.rc:
            yield _unchecked(path, f"RabbitMQ's parser from {plugins} exited with code {result.rc}")
        elif fault := re.search(r"^fault: (.+)", result.out, re.MULTILINE):
            yield _rejected(path, "RabbitMQ", fault[1])


def _oslo(node: Node, config: str, user: str) -> Iterator[Finding]:
    argv = ["python3", "-IB", "-c", read_script(__name__, "parse_oslo_config.py"), config]
    result = node.host.run(argv, timeout=TIMEOUT, user=user, env=_ENVIRONMENT)
    faults = None if result.rc else json.loads(result.out)
    if faults is None:
        yield _unchecked(config, f"python3 cannot run oslo.config as {user}; install python3-oslo.config")
        return
    for path, cause in faults.items():
        yield _rejected(path, f"oslo.config, as the user {user},", cause)


def _horizon(node: Node) -> Iterator[Finding]:
    for path in (f"{HORIZON}/local_settings.py", *_files_in(node, f"{HORIZON}/local_settings.d", ".py")):
        try:
            ast.parse(node.read(path))
        except SyntaxError as error:
            yield _rejected(path, "Horizon", f"line {error.lineno}: {error.msg}")


CONFIGURATION = Check("configuration", _inspect)
