"""The local AMQP proxies of all hosts, as one HAProxy process with a copy of the rendered section for each host.

Each copy chooses its broker and runs its checks by itself, so the brokers get the load of that many proxies.
"""

from __future__ import annotations

import csv
import json
import re
import socket
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from quorate.lib.errors import Problem

_STATS_PORT = 10000
"""The ports of the hosts follow this one."""
_TIMEOUT = 30.0


@dataclass(frozen=True)
class Proxies:
    """Where the proxies listen: one *address*, and the *ports* by host name."""

    address: str
    ports: dict[str, int]

    def connections(self) -> Counter[str]:
        """Count the connections of all hosts by the broker's node. Raises OSError if HAProxy does not answer."""
        counts: Counter[str] = Counter()
        with socket.create_connection((self.address, _STATS_PORT), _TIMEOUT) as stats, stats.makefile() as reply:
            stats.sendall(b"show stat -1 4 -1\n")  # Type 4 selects the servers.
            for server in csv.DictReader(reply):
                counts[server["svname"].removeprefix("unchecked:")] += int(server["scur"])
        return counts


def configuration(rendered: str, ports: dict[str, int], connections: int) -> str:
    """Return the configuration for the hosts in *ports*, given the *rendered* one of a hypervisor.

    It allows that many *connections* in all. Raises Problem if *rendered* has an unexpected form.
    """
    text = re.sub(r"(?m)^\s*#.*\n", "", rendered)
    sections = {section.partition("\n")[0]: section for section in re.split(r"(?m)^(?=\S)", text)}
    parts = [
        re.sub(r"(?m)^ +(log|maxconn) .*\n", "", sections["global"]),
        f'    maxconn {connections}\n    stats socket "ipv4@${{ADDRESS}}:{_STATS_PORT}" level user\n',
        sections["defaults"],
    ]
    for host, port in ports.items():
        section = sections.get("listen rabbitmq", "")
        for pattern, replacement in (
            ("listen rabbitmq", f"listen {host}"),
            (r"bind \S+", f'bind "${{ADDRESS}}:{port}"'),
            ("balance hash hostname", f"balance hash str({host})"),
        ):
            section, count = re.subn(pattern, replacement, section)
            if count != 1:
                raise Problem(f"the rendered proxy of the hypervisors has '{pattern}' {count} times instead of once")
        parts.append(section)
    return "".join(parts)


@contextmanager
def running(
    python: Sequence[str], rendered: str, broker: str, hosts: Sequence[str], connections: int
) -> Iterator[Proxies]:
    """Run the proxies of *hosts* where the command *python* runs, in the network of the address *broker*.

    Raises Problem if they do not start.
    """
    ports = {host: port for port, host in enumerate(hosts, _STATS_PORT + 1)}
    job = json.dumps([broker, configuration(rendered, ports, connections)])
    argv = [*python, "-c", Path(__file__).with_name("proxy_program.py").read_text(encoding="utf-8")]
    with (
        tempfile.TemporaryFile("a+") as log,
        subprocess.Popen(
            argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True, start_new_session=True
        ) as process,
    ):
        assert process.stdout is not None
        print(job, file=process.stdin, flush=True)
        proxies = Proxies(process.stdout.readline().strip(), ports)
        deadline = time.monotonic() + _TIMEOUT
        while True:
            try:
                proxies.connections()
                break
            except OSError as error:
                if process.poll() is not None or time.monotonic() > deadline:
                    log.seek(0)
                    raise Problem(f"the hypervisors' proxies did not start: {log.read()[-600:] or error}") from None
                time.sleep(0.2)
        yield proxies
