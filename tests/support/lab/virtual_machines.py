"""Three Debian machines in QEMU, with what a container lacks: a watchdog, a shared disk and a power button.

Their network is a bridge in a network namespace of its own, so they reach only each other. Root is required.
"""

from __future__ import annotations

import hashlib
import json
import os
import shlex
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from quorate.lab import paths
from quorate.lab.images import apt
from quorate.lib.cluster.remote import Unreachable
from quorate.lib.cluster.ssh import SshRemote
from quorate.lib.system.host import Result
from tests.support.lab.release import RELEASE
from tests.support.waiting import until

ADDRESSES = {"n1": "192.0.2.11", "n2": "192.0.2.12", "n3": "192.0.2.13"}
SHARED_DISK = "/dev/disk/by-id/virtio-shared"
BOOT_TIMEOUT = 600
_FASTER = "norandmaps mitigations=off init_on_alloc=0 lsm=capability audit=0"
"""Options of the kernel. With random addresses, QEMU would translate the libraries again for each process."""
_BUILD = Path(__file__).parents[1] / "scripts" / "guest_image.sh"


def _mac(node: str) -> str:
    return f"52:54:00:00:00:{ADDRESSES[node].rpartition('.')[2]}"


def ensure_image(packages: Sequence[str]) -> Path:
    """Return the directory of an image with *packages*. Building it takes some minutes."""
    sources = apt.machine_sources(RELEASE)
    files = {
        "etc/apt/sources.list.d/debian.sources": sources.deb822,
        "etc/apt/apt.conf.d/90host": sources.conf,
        "etc/hosts": "127.0.0.1 localhost\n" + "".join(f"{address} {node}\n" for node, address in ADDRESSES.items()),
    }
    if sources.needs_ca_bundle:
        files[str(apt.CA_BUNDLE.relative_to("/"))] = apt.CA_BUNDLE.read_text()
    for node, address in ADDRESSES.items():
        network = f"[Match]\nMACAddress={_mac(node)}\n[Network]\nAddress={address}/24\nLinkLocalAddressing=no\n"
        files[f"etc/systemd/network/{node}.network"] = network
    digest = hashlib.sha256(json.dumps([files, packages, _BUILD.read_text()]).encode()).hexdigest()
    image = paths.state() / "guests" / str(RELEASE) / digest[:12]
    if not (image / "disk").exists():
        shutil.rmtree(image.parent, ignore_errors=True)
        for name, content in files.items():
            (image / "overlay" / name).parent.mkdir(parents=True, exist_ok=True)
            (image / "overlay" / name).write_text(content)
        isolated = ["unshare", "--mount", "--pid", "--fork", "--kill-child"]
        argv = [*isolated, "bash", str(_BUILD), sources.suite, sources.archive, *packages]
        log_file = paths.logs() / f"guest-{RELEASE}.log"
        with log_file.open("w") as log:
            built = subprocess.run(argv, cwd=image, stdout=log, stderr=log, check=False)
        assert built.returncode == 0, f"cannot build the guests' image: see {log_file}"
    return image


class Monitor:
    """A connection to the QMP socket *path* of one machine."""

    def __init__(self, path: Path) -> None:
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.settimeout(BOOT_TIMEOUT)
        until(lambda: self._socket.connect_ex(str(path)) == 0, BOOT_TIMEOUT, "QEMU's monitor")
        self._lines = self._socket.makefile()
        self._events: list[tuple[str, float]] = []
        self.execute("qmp_capabilities")

    def execute(self, command: str) -> None:
        """Run *command*, and record the events that precede its answer."""
        self._socket.sendall(json.dumps({"execute": command}).encode())
        while "return" not in (message := json.loads(self._lines.readline())):
            assert "error" not in message, message
            if "event" in message:
                stamp = message["timestamp"]
                self._events.append((message["event"], stamp["seconds"] + stamp["microseconds"] / 1e6))

    def times_of(self, event: str) -> list[float]:
        """Return the host's time of each *event* so far, such as RESET, WATCHDOG or SHUTDOWN."""
        self.execute("query-status")
        return [time for name, time in self._events if name == event]

    def close(self) -> None:
        self._lines.close()
        self._socket.close()


class VirtualMachines:
    """Running machines, and a workstation in *directory* that reaches them from their *namespace*."""

    def __init__(self, directory: Path, namespace: str, monitors: dict[str, Monitor]) -> None:
        self.directory = directory
        self.monitors = monitors
        self._namespace = namespace
        self._ssh = shlex.join(["ip", "netns", "exec", namespace, "ssh", "-F", str(directory / "ssh")])
        self._remote = SshRemote(list(monitors), self._ssh)

    def run(self, node: str, script: str) -> Result:
        """Run a shell *script* as root. Raises Unreachable."""
        return self._remote.run(node, ["sh", "-ec", script], timeout=BOOT_TIMEOUT)

    def sh(self, node: str, script: str) -> str:
        """Return the output of a *script* that must succeed."""
        result = self.run(node, script)
        assert result.rc == 0, f"{node}: {script}: {result.out}{result.err}"
        return result.out.strip()

    def has_booted(self, node: str) -> bool:
        """Return whether *node* accepts a login, and has started its units."""
        with suppress(Unreachable):
            return self.run(node, "systemctl is-system-running --wait").out.strip() in ("running", "degraded")
        return False

    @contextmanager
    def unplugged(self, node: str) -> Iterator[None]:
        """Take *node* off the bridge. It still has its link and the shared disk."""
        link = ["ip", "-netns", self._namespace, "link", "set", node]
        subprocess.run([*link, "nomaster"], check=True)
        try:
            yield
        finally:
            subprocess.run([*link, "master", "lan"], check=True)

    def quorate(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run a command over ssh. Its ``stdout`` also has the errors."""
        argv = [sys.executable, "-c", "from quorate.cli.main import main; main()", *arguments, "--ssh", self._ssh]
        environment = os.environ | {"XDG_STATE_HOME": str(self.directory / "state")}
        return subprocess.run(
            argv,
            cwd=self.directory,
            env=environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )


def _qemu(image: Path, node: str) -> list[str]:
    # The guests are emulated, because on a host that is itself a virtual machine, KVM can start and never boot them.
    command = f"""
        qemu-system-x86_64 -accel tcg -M q35 -m 512 -nodefaults -display none -no-shutdown
        -serial file:{node}.console -qmp unix:{node}.qmp,server=on,wait=off
        -drive file=image/disk,format=raw,if=none,id=root,snapshot=on,cache=unsafe -device virtio-blk-pci,drive=root
        -drive file=shared,format=raw,if=none,id=shared,cache=unsafe
        -device virtio-blk-pci,drive=shared,serial=shared,share-rw=on
        -netdev tap,id=lan,ifname={node},script=no,downscript=no -device virtio-net-pci,netdev=lan,mac={_mac(node)}
        -device virtio-rng-pci -device i6300esb -action watchdog=reset
    """
    options = f"root=/dev/vda rw console=ttyS0 quiet no_timer_check systemd.hostname={node} {_FASTER}"
    return [*command.split(), "-kernel", str(image / "kernel"), "-initrd", str(image / "initrd"), "-append", options]


@contextmanager
def boot(image: Path, directory: Path) -> Iterator[VirtualMachines]:
    """Boot the machines from *image*, which stays unchanged. Their consoles are written to *directory*."""
    namespace = f"quorate-guests-{os.getpid()}"
    inside = ["ip", "netns", "exec", namespace]
    (directory / "image").symlink_to(image)
    (directory / "shared").write_bytes(bytes(4 << 20))
    (directory / "known_hosts").write_text(f"* {(image / 'host_key.pub').read_text()}")
    # The default key exchange takes much more CPU time.
    options = f'User root\nIdentityFile "{image}/key"\nUserKnownHostsFile "{directory}/known_hosts"\n'
    options += "KexAlgorithms curve25519-sha256\n"
    hosts = "".join(f"Host {node}\nHostName {address}\n" for node, address in ADDRESSES.items())
    (directory / "ssh").write_text(options + hosts)
    links = ["link add lan up type bridge", "address add 192.0.2.1/24 dev lan"]
    for node in ADDRESSES:
        links += [f"tuntap add {node} mode tap", f"link set {node} master lan up"]

    with ExitStack() as cleanup:
        subprocess.run(["ip", "netns", "add", namespace], check=True)
        cleanup.callback(subprocess.run, ["ip", "netns", "delete", namespace], check=True)
        subprocess.run([*inside, "ip", "-batch", "-"], input="\n".join(links), text=True, check=True)
        monitors = {}
        for node in ADDRESSES:
            process = cleanup.enter_context(subprocess.Popen([*inside, *_qemu(image, node)], cwd=directory))
            cleanup.callback(process.kill)
            monitors[node] = Monitor(directory / f"{node}.qmp")
            cleanup.callback(monitors[node].close)
        machines = VirtualMachines(directory, namespace, monitors)
        until(lambda: all(map(machines.has_booted, ADDRESSES)), BOOT_TIMEOUT, f"the boot; see {directory}")
        yield machines
