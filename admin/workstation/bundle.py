"""Collect the logs and state of any cluster into a support bundle, with secrets redacted.

A secret is removed if :mod:`quorate.lib.redact` recognises its context, or if it occurs in the configuration of any
node that was reached. That configuration is only held in memory, and nothing is written before it is redacted.
"""

from __future__ import annotations

import html
import io
import os
import re
import tarfile
import time
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import unquote

from quorate.admin.workstation import crash_files, node_files
from quorate.agents.registry import SERVICE_AGENTS
from quorate.lib.cluster.parallel import call_each
from quorate.lib.cluster.remote import LocalRemote, Remote
from quorate.lib.cluster.ssh import LoginFailed
from quorate.lib.errors import Failed, Problem, Unavailable
from quorate.lib.redact import REDACTED, find_secrets, redact
from quorate.lib.untrusted import is_safe_path, printable

_PROJECTS = sorted({agent.project for agent in SERVICE_AGENTS if agent.project})
JOURNAL = "journalctl --quiet --merge --no-pager --output=short-iso-precise"
COMMANDS = {
    "status.txt": "quorate-status --local",
    "sentinel.txt": "quorate-sentinel status",
    "crm_mon.txt": "crm_mon -1 --inactive --show-detail --failcounts --operations",
    "cib.xml": "cibadmin --query",
    "corosync-quorumtool.txt": "corosync-quorumtool -s",
    "corosync-cfgtool.txt": "corosync-cfgtool -s",
    "stonith-history.txt": "stonith_admin --history='*' --verbose",
    "processes.txt": "ps axo pid,ppid,stat,lstart,rss,pcpu,user:12,comm",
    "sockets.txt": "ss -tanp",
    "iptables.txt": "iptables -S",
    "grastate.txt": "cat /var/lib/mysql/grastate.dat",
    "journal.log": f"{JOURNAL} --lines=50000",
    "units.txt": "systemctl list-units --type=service --all",
    "packages.txt": "dpkg-query -W",
    "disks.txt": "df --local --output",
    "kernel.log": f"{JOURNAL} --lines=5000 _TRANSPORT=kernel",
    "core-dumps.txt": "ls -lR /var/lib/systemd/coredump /var/lib/pacemaker/cores /var/lib/pacemaker/blackbox",
}
"""Commands to run on each node, by output file. Service configuration is omitted because it contains passwords."""

LOGS = (
    "/var/log/pacemaker",
    "/var/log/corosync",
    "/var/log/rabbitmq",
    "/var/log/mysql",
    *(f"/var/log/{project}" for project in _PROJECTS),
    "/var/log/apache2",
    "/var/log/haproxy.log",
    "/var/log/quorate",
    "/var/log/quorate-deploy.log",
)

CONFIGURATION = (
    "/etc/quorate",
    "/etc/mysql",
    "/etc/rabbitmq",
    *(f"/etc/{project}" for project in _PROJECTS),
    "/etc/openstack-dashboard",
    "/etc/haproxy",
    "/var/lib/rabbitmq/.erlang.cookie",
    "/var/lib/openstack-dashboard/secret-key",
    "/root/.my.cnf",
    "/var/lib/pacemaker/lrm/secrets",
)
"""The files and directories from which the secrets are learned."""
CIB_DIRECTORY = "/var/lib/pacemaker/cib"
"""The directory with the CIB and its earlier versions. It can be read even while Pacemaker is down."""

MIN_SECRET_LENGTH = 8
"""A shorter secret is redacted only by its context. It is often a word, and masking that word would reveal it."""
# The bytes to read from the end of each log file, and in total from each directory in LOGS. With the escapes of JSON,
# the text must fit the size limit for the output of ssh.
MAX_FILE = 8 << 20
MAX_DIRECTORY = 24 << 20
_COMMAND_TIMEOUT = 20.0
_CRASH_FILES = "the crash files"
_PRIVATE_KEY = re.compile(r"PRIVATE KEY-----(.*?)-----END", re.DOTALL)
_CONTROL_CHARACTER = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]")
# Finds the parameter `project` of the generic agents. Its value becomes part of a path, so it must be one plain word.
_PROJECT_PARAMETER = re.compile(r'<nvpair(?=[^<>]* name="project")[^<>]* value="(\w[\w.-]*)"', re.ASCII)
_TSIG_SECRET = re.compile(r'\bsecret\s+"([^"]+)"')


@dataclass
class _Collected:
    """What one node has returned. *texts* are by file name, and not yet redacted."""

    texts: dict[str, str] = field(default_factory=dict)
    secrets: set[str] = field(default_factory=set)
    problems: list[str] = field(default_factory=list)


def collect(remote: Remote, target: Path) -> list[str]:
    """Collect from all nodes of *remote* in parallel, and return a message for each node or part that is missing.

    *target* is an archive if it ends in ``.tar``, ``.tar.gz`` or ``.tgz``, and otherwise a new directory. Only its
    owner can read it. It has a directory for each node, and the returned messages in ``missing.txt``.

    Raises:
        Problem: *target* exists or cannot be written, or this machine is to be read without root (Unavailable).
        Failed: Nothing could be collected from any node.
    """
    if os.path.lexists(target):
        raise Problem(f"{target} exists already: choose another output path")
    if isinstance(remote, LocalRemote) and os.geteuid():
        raise Unavailable("collecting from this node needs root; or name the cluster's nodes with --host")
    nodes = call_each(lambda node: _collect_node(remote, node), remote.nodes)
    secrets = {secret for collected in nodes.values() for secret in collected.secrets}
    problems = [printable(mask(problem, secrets)) for collected in nodes.values() for problem in collected.problems]
    texts = {
        f"{node}/{name}": mask(text, secrets)
        for node, collected in nodes.items()
        for name, text in collected.texts.items()
    }
    if not texts:
        raise Failed("; ".join(problems))
    if problems:
        texts["missing.txt"] = "".join(f"{problem}\n" for problem in problems)
    try:
        _write(target, texts)
    except OSError as error:
        raise Problem(f"cannot write {target}: {error.strerror or error}") from error
    return problems


def _collect_node(remote: Remote, node: str) -> _Collected:
    collected = _Collected()
    try:
        cib = _stored_cib_lines(remote, node)
        projects = sorted(set(_PROJECT_PARAMETER.findall(cib)).difference(_PROJECTS))
        directories = (*CONFIGURATION, *(f"/etc/{project}" for project in projects))
        # Read the node's secrets first, because its logs cannot be redacted without them.
        for path, text in node_files.read(remote, node, directories, each=MAX_FILE, follow_links=True).items():
            # Do not search policy files for secrets: rule names such as identity:validate_token look like the names of
            # secrets.
            collected.secrets.update(() if "policy" in path else secrets_in(text))
        collected.secrets.update(cib_secrets(cib))
    except Failed as failure:
        collected.problems.append(f"nothing was collected from {node}: {failure}")
        return collected
    for part in (*COMMANDS, *LOGS, *(f"/var/log/{project}" for project in projects), _CRASH_FILES):
        try:
            if part in COMMANDS:
                collected.texts[part] = command_output(remote, node, COMMANDS[part])
            elif part == _CRASH_FILES:
                crashes = crash_files.read(remote, node, cib)
                collected.texts |= {f"crash{path}": text for path, text in crashes.items()}
            else:
                logs = node_files.read(remote, node, (part,), each=MAX_FILE, total=MAX_DIRECTORY)
                collected.texts |= {f"log/{path.removeprefix('/var/log/')}": text for path, text in logs.items()}
        except LoginFailed as failure:
            # Skip the remaining parts, because each attempt would wait for the connection to time out.
            collected.problems.append(f"{part} and later parts were not collected from {node}: {failure}")
            break
        except Failed as failure:
            collected.problems.append(f"{part} was not collected from {node}: {failure}")
    # Also redact the secrets in the CIB, because fence agents log the passwords of their resources.
    collected.secrets.update(cib_secrets(collected.texts.get("cib.xml", "")))
    return collected


def cib_secrets(xml: str) -> set[str]:
    """Return the secrets in the text of a CIB, both as XML escapes them and as an agent receives them."""
    escaped = {secret for _, secret in find_secrets(xml)}
    return escaped | {html.unescape(secret) for secret in escaped}


def _stored_cib_lines(remote: Remote, node: str) -> str:
    """Return the distinct lines of the present and former CIB files of *node*. Raises Failed."""
    versions = node_files.read(remote, node, (CIB_DIRECTORY,), each=MAX_FILE, total=MAX_DIRECTORY)
    # There are up to 100 versions, which have most lines in common.
    return "\n".join({line for text in versions.values() for line in text.splitlines()})


def secrets_in(text: str) -> Iterator[str]:
    """Yield the passwords and keys in the *text* of a configuration file. A file with one word is a secret itself."""
    if len(words := text.split()) == 1:
        yield words[0]
    # Skip the file's comments, which have examples such as mysql://user:password@host.
    settings = "\n".join(line for line in text.splitlines() if not line.lstrip().startswith(("#", ";")))
    # A URL may list several logins, which find_secrets() takes for one long password.
    for _, secret in find_secrets(settings) + find_secrets(settings.replace(",", "\n://")):
        yield from (secret, unquote(secret))
    yield from _TSIG_SECRET.findall(settings)
    for key in _PRIVATE_KEY.findall(settings):
        yield from key.split()


def mask(text: str, secrets: Collection[str] = ()) -> str:
    """Redact anything that looks like a secret, and the *secrets* of at least MIN_SECRET_LENGTH characters."""
    # Replace the longest secrets first, because one secret may contain another.
    for secret in sorted(secrets, key=len, reverse=True):
        if len(secret) >= MIN_SECRET_LENGTH:
            text = text.replace(secret, REDACTED)
    return redact(text)


def command_output(remote: Remote, node: str, command: str) -> str:
    """Return what the shell *command* prints on *node*, including its errors. Raises Unreachable."""
    return remote.run(node, ["sh", "-c", f"{command} 2>&1"], timeout=_COMMAND_TIMEOUT).out


def write_below(folder: Path, name: str, text: str) -> None:
    """Write a file whose *name* a node supplied, unless the name leads out of *folder*. Raises OSError."""
    if is_safe_path(name):
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(_file_content(text))


def _file_content(text: str) -> bytes:
    """Encode *text* without the characters that would control the terminal of someone who reads it with cat or grep."""
    return _CONTROL_CHARACTER.sub(" ", text).encode(errors="replace")


def _write(target: Path, texts: Mapping[str, str]) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    if not target.name.endswith((".tar", ".tar.gz", ".tgz")):
        target.mkdir(mode=0o700)
        for name, text in texts.items():
            write_below(target, name, text)
        return
    with (
        open(os.open(target, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as stream,
        tarfile.open(fileobj=stream, mode="w" if target.suffix == ".tar" else "w:gz") as archive,
    ):
        for name in filter(is_safe_path, texts):
            content = _file_content(texts[name])
            entry = tarfile.TarInfo(f"quorate-bundle/{name}")
            entry.size = len(content)
            entry.mtime = int(time.time())
            archive.addfile(entry, io.BytesIO(content))
