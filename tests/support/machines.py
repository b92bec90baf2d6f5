"""Stock Debian servers in containers, which `quorate deploy` reaches over real ssh, and their workstation."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from quorate.admin.workstation.cluster import File
from quorate.lab import paths
from quorate.lab.docker import archive, bringup, containers, engine, fence_gateway, power_containers, systemd
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.images import layers
from quorate.lab.power_devices import power_devices
from quorate.lib.cluster.parallel import call_each

NAME = "quorate-deploy"
NETWORK = "172.30.93."
IPV6_NETWORK = "fd00:93::"
FENCING = "fencing: [{name: power, agent: fence_quorate_lab, parameters: {secret_file: /root/fencing.secret}}]\n"
_FENCE_AGENT = "/usr/sbin/fence_quorate_lab"
LineHandler = Callable[[subprocess.Popen[str], str], None]
"""Receives a running command, and the line that it has just printed."""

# The images were built without starting services, and without the one-node corosync.conf of Debian's package. A reboot
# takes as long as the peers need to notice it, as on a real machine.
_BOOT = rb"""#!/bin/sh -e
if [ -e /root/booted ]; then
    sleep 5
else
    touch /root/booted
    rm /usr/sbin/policy-rc.d
    systemctl enable ssh
    systemctl disable memcached
    # Only some tests use the command pcs, and none uses its daemon.
    systemctl disable pcsd pcsd-ruby || true
    # Debian starts 32 workers on each machine. On the shared host, they would need minutes only to load their code.
    for ini in /etc/keystone/*-uwsgi.ini /etc/nova/*-uwsgi.ini; do
        [ ! -e "$ini" ] || sed -i 's/^processes = .*/processes = 1/' "$ini"
    done
    [ ! -d /etc/corosync ] || printf '%s\n' 'totem {' 'version: 2' 'cluster_name: debian' '}' 'quorum {' \
        'provider: corosync_votequorum' '}' 'nodelist {' 'node {' 'name: node1' 'nodeid: 1' 'ring0_addr: 127.0.0.1' \
        '}' '}' >/etc/corosync/corosync.conf
fi
# Give the further interfaces the names that the topology uses, as udev would.
for entry in $QUORATE_LAB_INTERFACES; do
    current=$(ip -brief address show to "${entry%=*}" | cut -d @ -f 1)
    ip link set dev "$current" down
    ip link set dev "$current" name "${entry#*=}" up
done
# Docker disables IPv6 on a network that it has no IPv6 addresses for.
if [ -n "$IPV6_ADDRESS" ]; then
    unshare --mount sh -ec 'mount -t proc proc /mnt; echo 0 >/mnt/sys/net/ipv6/conf/all/disable_ipv6'
    ip address add "$IPV6_ADDRESS/64" dev eth0 nodad
fi
# Debian's installer writes this line, and Docker writes the file again at each start.
[ -e /etc/corosync/authkey ] || echo "127.0.1.1 $(hostname)" >>/etc/hosts
exec /usr/lib/quorate-lab/start-systemd
"""


def address_of(name: str, network: str = NETWORK) -> str:
    """Return the address of the node *name* in *network*. The address of nN ends in 1N."""
    return f"{network}1{name[1:]}"


def node_list(names: Sequence[str], network: str = NETWORK) -> str:
    """Return the section ``nodes`` of a topology."""
    return "nodes:\n" + "".join(f"  - {{name: {name}, address: {address_of(name, network)}}}\n" for name in names)


@dataclass
class Machines:
    """The containers of *lab*, and a workstation in *directory*. *ssh* is the command that logs in to them.

    With *ipv6*, the nodes' names resolve to addresses in IPV6_NETWORK. Only ssh and fencing then use IPv4.
    """

    lab: Lab
    image: str
    directory: Path
    ipv6: bool = False

    @property
    def ssh(self) -> str:
        return f"ssh -F {self.directory / 'ssh_config'}"

    @property
    def site(self) -> Path:
        return self.directory / "site"

    def start(self, command: str, *arguments: str) -> subprocess.Popen[str]:
        """Start ``quorate COMMAND topology.yaml ARGUMENTS``, with its output in a pipe."""
        argv = [str(Path(sys.executable).with_name("quorate")), command, "topology.yaml", *arguments, "--ssh", self.ssh]
        environment = {**os.environ, "PATH": f"{os.environ['PATH']}:/usr/sbin"}
        pipe = subprocess.PIPE
        return subprocess.Popen(
            argv, cwd=self.directory, env=environment, text=True, stdout=pipe, stderr=subprocess.STDOUT
        )

    def run(self, command: str, *arguments: str, rc: int = 0, on_line: LineHandler | None = None) -> str:
        """Like :meth:`start`, but wait for the exit code *rc*, and return the output. No secret may appear in it."""
        output = ""
        print(f"$ quorate {command} topology.yaml {' '.join(arguments)}", flush=True)
        with self.start(command, *arguments) as process:
            assert process.stdout
            for line in process.stdout:
                print(line, end="", flush=True)
                output += line
                if on_line:
                    on_line(process, line)
        assert process.returncode == rc, output
        assert not [file.name for file in self.site.glob("secrets/*password") if file.read_text().strip() in output]
        return output

    def describe(self, topology: str) -> None:
        (self.directory / "topology.yaml").write_text(topology)

    def deploy(self, topology: str) -> Path:
        """Deploy the text *topology*, and return the site directory."""
        self.describe(topology)
        self.run("deploy", "--yes")
        return self.site

    def install(self, node: str, image: str = "", extra_files: Sequence[File] = (), **options: Any) -> None:
        """Give *node* a new machine. It has the same host key, so the workstation need not accept a new one.

        *options* are further arguments for its container.
        """
        lab = self.lab
        network = self.lab.layout.network
        for old in containers.of_lab(lab.client, lab.name):
            if old.name == lab.layout.container(node):
                old.remove(force=True, v=True)
        options = {"extra_hosts": lab.layout.hosts, **systemd.container_options(), **options}
        interfaces = (f"{further.addresses[node]}={further.interface}" for further in lab.layout.further_networks)
        options["environment"][containers.INTERFACES_VARIABLE] = " ".join(interfaces)
        if self.ipv6:
            options["environment"]["IPV6_ADDRESS"] = address_of(node, IPV6_NETWORK)
            options["extra_hosts"] |= {name: address_of(name, IPV6_NETWORK) for name in lab.nodes}
        container = lab.client.containers.create(
            image or self.image,
            ["/root/boot"],
            name=lab.layout.container(node),
            hostname=node,
            network=network,
            networking_config={network: lab.client.api.create_endpoint_config(ipv4_address=lab.address(node))},
            labels={engine.LAB_LABEL: lab.name, engine.ROLE_LABEL: "node", engine.NODE_LABEL: node},
            # A container exits where a machine would reset. Fencing kills it, which this policy respects.
            restart_policy={"Name": "unless-stopped"},
            **options,
        )
        for further in lab.layout.further_networks:
            switch = lab.client.networks.get(lab.layout.network_name(further))
            switch.connect(container, ipv4_address=further.addresses[node])
        key = self.directory / "key"
        files = [
            File("/root/boot", _BOOT, mode=0o755),
            File(_FENCE_AGENT, (paths.IMAGE / f"config/files{_FENCE_AGENT}").read_bytes(), mode=0o755),
            File("/root/fencing.secret", lab.secrets.fencing_secret.encode(), mode=0o400),
            File("/etc/ssh/ssh_host_ed25519_key", key.read_bytes(), mode=0o600),
            File("/root/.ssh/authorized_keys", key.with_suffix(".pub").read_bytes(), mode=0o600),
        ]
        files += (device.node_file(lab.secrets.fencing_secret) for device in power_devices(lab.topology, lab.layout))
        archive.put_files(container, [*files, *extra_files], archive.read_accounts(container))
        container.start()
        systemd.wait_booted(lab.client, container)
        lab.exec(node, ["sh", "-c", "systemctl is-system-running --wait; systemctl is-active ssh"], timeout=600)


def create_surroundings(machines: Machines) -> None:
    """Create the workstation's ssh key, the network and the fence devices. An earlier lab of that name is removed."""
    lab = machines.lab
    client = machines.lab.client
    directory = machines.directory
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "key"], check=True)
    (directory / "known_hosts").write_text(f"* {(directory / 'key.pub').read_text()}")
    # The default key exchange takes much more CPU time.
    settings = f"User root\nIdentityFile {directory}/key\nUserKnownHostsFile {directory}/known_hosts\n"
    hosts = "".join(f"Host {name}\nHostName {lab.address(name)}\n" for name in lab.nodes)
    (directory / "ssh_config").write_text(f"{settings}KexAlgorithms curve25519-sha256\n{hosts}")
    bringup.down(lab.name, client)
    containers.check_range(client, lab.layout)
    containers.create_networks(client, lab.layout)
    if machines.ipv6:
        bridge = f"br-{client.networks.get(lab.layout.network).id[:12]}"
        subprocess.run(["ip", "address", "add", f"{IPV6_NETWORK}1/64", "dev", bridge, "nodad"], check=True)
    # The gateway needs Python, which a minimal machine lacks.
    gateway = containers.create_gateway(client, lab.layout, layers.ensure_stock(client), machines.image)
    files = bringup.gateway_files(lab.secrets, Path(fence_gateway.__file__).read_bytes())
    archive.put_files(gateway, files, archive.read_accounts(gateway))
    gateway.start()
    power_containers.ensure(client, lab.layout, power_devices(lab.topology, lab.layout), lab.secrets.fencing_secret)


@contextmanager
def stock_machines(
    names: Sequence[str], release: int, directory: Path, *, minimal: bool = False, ipv6: bool = False
) -> Iterator[Machines]:
    """Yield booted machines with a fencing device. Unless they are *minimal*, the services' packages are running.

    With QUORATE_KEEP=1 in the environment, they stay for inspection until ``quorate lab down --name quorate-deploy``.
    """
    client = engine.connect()
    image = layers.ensure_stock(client, release, minimal=minimal)
    (directory / "machines.yaml").write_text(f"{node_list(names)}{FENCING}tls: sst\nservices: {{}}\n")
    lab = open_lab(NAME, client, directory / "machines.yaml")
    machines = Machines(lab, image, directory, ipv6)
    try:
        create_surroundings(machines)
        call_each(machines.install, names)
        yield machines
    finally:
        if not os.environ.get("QUORATE_KEEP"):
            bringup.down(NAME, client)
