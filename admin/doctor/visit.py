"""Inspect a node over ssh. The node needs only Python 3.9: the code is sent along, and is never written to its disk.

The protocol has one JSON value per line. We send the code, and the node answers READY. Then each ``null`` is answered
with the node's time, and the request with an Inspection.
"""

from __future__ import annotations

import base64
import json
import os
import shlex
import signal
import subprocess
import sys
import tempfile
import threading
import time
import zlib
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict
from typing import IO, Any

from quorate.admin.doctor.model import UNKNOWN, Finding, Inspection
from quorate.admin.doctor.node import Request
from quorate.admin.doctor.resources import Resource

READY = "quorate-doctor ready"
CLOCK_SAMPLES = 5
_OPTIONS = ("-T", "-o", "BatchMode=yes", "-o", "ConnectTimeout=15")
_BOOTSTRAP = "import base64, sys, zlib; exec(zlib.decompress(base64.b64decode(sys.stdin.readline())))"
_LOADER = """
if sys.version_info < (3, 9):
    sys.exit("Python 3.9 or later is required")
import importlib.util
class Loader:
    def find_spec(self, name, *_):
        for path in (name.replace(".", "/") + ending for ending in ("/__init__.py", ".py")):
            if path in SOURCES:
                return importlib.util.spec_from_loader(name, self, origin=path, is_package="__init__" in path)
    def create_module(self, spec):
        pass
    def exec_module(self, module):
        module.__file__ = path = module.__spec__.origin
        exec(compile(SOURCES[path], path, "exec"), vars(module))
sys.meta_path.insert(0, Loader())
importlib.import_module(MODULE).serve()
"""


def pack(sources: Mapping[str, str], module: str) -> bytes:
    """Return the line that makes a node call ``serve()`` of *module*. *sources* are Python files by relative path."""
    program = f"SOURCES = {dict(sources)!a}\nMODULE = {module!a}\n{_LOADER}"
    return base64.b64encode(zlib.compress(program.encode())) + b"\n"


def answer(inspect: Callable[[Request], Inspection]) -> None:
    """Run the node's side of the protocol on standard input and output."""
    # A login script may have printed an incomplete line.
    print(f"\n{READY}", flush=True)
    while (message := json.loads(sys.stdin.readline())) is None:
        print(time.time(), flush=True)
    if message["resources"] is not None:
        message["resources"] = [Resource(**each) for each in message["resources"]]
    print(json.dumps(asdict(inspect(Request(**message)))), flush=True)


def remote_argv(ssh: Sequence[str], target: str, command: Sequence[str]) -> list[str]:
    """Return the command line that runs *command* as root on *target* (``[USER@]HOST``), without any prompt."""
    user, _, host = target.rpartition("@")
    sudo = [] if user in ("", "root") else ["sudo", "-n"]
    return [*ssh, *_OPTIONS, f"{user or 'root'}@{host}", shlex.join([*sudo, *command])]


def inspect_remote(ssh: Sequence[str], target: str, program: bytes, request: Request, timeout: float) -> Inspection:
    """Run *program* on *target* (``[USER@]HOST``), within *timeout* seconds. Any failure is an UNKNOWN finding.

    The default user is root, and others need sudo without a password. The clock's offset is added to the facts.
    """
    host = target.rpartition("@")[2]
    argv = remote_argv(ssh, target, ("python3", "-IBSc", _BOOTSTRAP))
    expired = threading.Event()
    with tempfile.TemporaryFile() as errors:
        pipe = subprocess.PIPE
        process = subprocess.Popen(argv, stdin=pipe, stdout=pipe, stderr=errors, start_new_session=True)
        assert process.stdin
        assert process.stdout

        def kill() -> None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)

        def expire() -> None:
            expired.set()
            kill()

        timer = threading.Timer(timeout, expire)
        timer.daemon = True
        timer.start()
        try:
            return _converse(process.stdin, process.stdout, program, request)
        except (OSError, ValueError, TypeError, KeyError):
            pass
        finally:
            with suppress(OSError):
                process.stdin.close()
            with suppress(subprocess.TimeoutExpired):
                process.wait(5)
            timer.cancel()
            if process.poll() is None:
                kill()
            process.stdout.close()
            process.wait()
        errors.seek(0)
        lines = errors.read().decode(errors="replace").strip().splitlines() or ["invalid response"]
    cause = f"no result after {timeout:g} s" if expired.is_set() else lines[-1]
    fix = f"make sure that '{shlex.join([*ssh, argv[-2], *shlex.split(argv[-1])[:-2], '-V'])}' works without a prompt"
    return Inspection("", [Finding(host, f"the node was not checked: {cause}", fix, UNKNOWN, check="ssh")])


def _converse(stdin: IO[bytes], stdout: IO[bytes], program: bytes, request: Request) -> Inspection:
    def ask(message: object) -> Any:
        stdin.write(json.dumps(message).encode() + b"\n")
        stdin.flush()
        return json.loads(stdout.readline())

    stdin.write(program)
    stdin.flush()
    while (line := stdout.readline()).strip() != READY.encode():
        if not line:
            raise ConnectionError
    # As in NTP, the node read its clock during the round trip, so the shortest trip gives the best estimate.
    samples = []
    for _ in range(CLOCK_SAMPLES):
        sent, remote, received = time.time(), ask(None), time.time()
        samples.append((abs(received - sent) / 2, remote - (sent + received) / 2))
    uncertainty, offset = min(samples)
    reply = ask(asdict(request))
    findings = [Finding(**each) for each in reply["findings"]]
    return Inspection(reply["source"], findings, {**reply["facts"], "clock": (offset, uncertainty)})
