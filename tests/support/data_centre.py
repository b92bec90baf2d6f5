"""What docs/guides/first-server.md starts from: stock controllers, storage, BIND, a hypervisor and a workstation."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from docker.types import Mount

from quorate.admin.workstation.cluster import File
from quorate.lab import paths
from quorate.lab.docker import bringup, containers, disks, engine
from quorate.lab.docker.lab import open_lab
from quorate.lab.images import layers
from quorate.lib.cluster.parallel import call_each
from tests.support.lab.guides import commands
from tests.support.machines import FENCING, NAME, NETWORK, Machines, create_surroundings, node_list

RELEASE = 12
CONTROLLERS = ("n1", "n2", "n3")
HYPERVISOR = "compute1"
NAME_SERVER = f"{NETWORK}53"
_OTHERS = f"  - {{name: ns1, address: {NAME_SERVER}}}\n  - {{name: {HYPERVISOR}, address: {NETWORK}100}}\n"
# BIND is also the site's resolver. It asks Docker's resolver for other names, such as those of Debian's mirrors.
_RESOLVER = b'options { directory "/var/cache/bind"; forward only; forwarders { 127.0.0.11; }; dnssec-validation no; };'
# A container has no KVM, no kernel module for Open vSwitch, and only some capabilities.
_AGENT = "[ovs]\ndatapath_type = netdev\n[securitygroup]\nfirewall_driver = noop\n" + "".join(
    f"[{section}]\ncapabilities = CAP_NET_ADMIN,CAP_SYS_ADMIN,CAP_DAC_OVERRIDE\n"
    for section in ("privsep", "privsep_link", "privsep_ovs_vsctl")
)
_IN_A_CONTAINER = (
    File("/etc/nova/nova-compute.conf", b"[DEFAULT]\ncompute_driver = fake.FakeDriver\n"),
    File("/etc/neutron/agent.conf.d/40-container.conf", _AGENT.encode()),
    File("/usr/share/openvswitch/scripts/ovs-kmod-ctl", b"#!/bin/sh\n", mode=0o755),
)


def guide_commands(guide: str, heading: str) -> str:
    """Return the commands of *guide* under *heading*, with the addresses of the containers."""
    return commands(guide, heading).replace("192.0.2.", NETWORK)


class DataCentre(Machines):
    """The machines of the guide. The workstation's ``openstack`` command runs in a container that uses their BIND."""

    def shell(self, script: str, *, quiet: bool = False) -> str:
        """Run the Bash *script* on the workstation, and return its output. It must succeed and print no password."""
        path = f"{self.directory}/bin:{os.path.dirname(sys.executable)}:{os.environ['PATH']}:/usr/sbin"
        lines = []
        with subprocess.Popen(
            ["bash", "-euo" if quiet else "-euvo", "pipefail", "-c", script],
            cwd=self.directory,
            env={**os.environ, "PATH": path, "LC_ALL": "C.UTF-8", "ANSIBLE_HOME": str(self.directory / ".ansible")},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as process:
            assert process.stdout
            try:
                for line in process.stdout:
                    print(line, end="", flush=True)
                    lines.append(line)
            except BaseException:
                process.terminate()
                raise
        output = "".join(lines)
        assert process.returncode == 0, output[-4000:]
        assert not [file.name for file in self.site.glob("secrets/*password") if file.read_text().strip() in output]
        return output

    def install_name_server(self) -> None:
        """Create or replace ns1, a running BIND without zones."""
        self.install("ns1", extra_files=[File("/etc/bind/named.conf.options", _RESOLVER)])
        self.lab.exec("ns1", ["sh", "-ec", "rndc-confgen -a -u bind; systemctl enable --now named"])

    def install_hypervisor(self) -> None:
        """Create or replace the hypervisor. Its services have Debian's settings."""
        image = layers.ensure_hypervisor(self.lab.client, RELEASE)
        self.install(HYPERVISOR, image, _IN_A_CONTAINER, dns=[NAME_SERVER], devices=["/dev/net/tun"])

    def install_controllers(self) -> None:
        """Create the controllers. Their /var/lib loses unsynced writes with the power. A volume stands in for NFS."""
        lab = self.lab
        layout = replace(lab.layout, nodes=tuple(node for node in lab.layout.nodes if node.name in CONTROLLERS))
        reason = disks.make(lab.client, layout, self.image)
        assert not reason, reason
        images = Mount(containers.IMAGE_STORE, layout.container("images"), labels={engine.LAB_LABEL: lab.name})

        def install(node: str) -> None:
            disk = Mount(disks.STATE.data, disks.Disk(lab.name, node, disks.STATE).volume)
            self.install(node, dns=[NAME_SERVER], mounts=[disk, images])

        call_each(install, CONTROLLERS)

    def install_workstation(self) -> None:
        """Put an ``openstack`` and ssh's programs into the PATH of :meth:`shell`."""
        lab = self.lab
        tools = self.directory / "bin"
        name = lab.layout.container("workstation")
        programs = {tool: f"{shutil.which(tool)} -F {self.directory}/ssh_config" for tool in ("ssh", "scp", "sftp")}
        programs["openstack"] = f"docker exec -e OS_CLIENT_CONFIG_FILE -e OS_CLOUD {name} timeout 600 openstack"
        tools.mkdir()
        for tool, command in programs.items():
            (tools / tool).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
            (tools / tool).chmod(0o755)
        lab.client.containers.run(
            layers.ensure_clients(lab.client, RELEASE),
            ["sleep", "infinity"],
            name=name,
            detach=True,
            init=True,
            network=lab.layout.network,
            dns=[NAME_SERVER],
            mounts=[Mount(str(self.directory), str(self.directory), type="bind")],
            working_dir=str(self.directory),
            labels={engine.LAB_LABEL: lab.name, engine.ROLE_LABEL: "workstation"},
        )


@contextmanager
def data_centre() -> Iterator[DataCentre]:
    """Yield the controllers and the workstation, whose directory is ``first-server`` in the labs' state directory.

    With QUORATE_KEEP=1, they stay until ``quorate lab down --name quorate-deploy``, and the next run uses them again.
    """
    client = engine.connect()
    directory = paths.state() / "first-server"
    keeps = os.environ.get("QUORATE_KEEP")
    exists = keeps and (directory / "bin").exists() and containers.of_lab(client, NAME, "workstation")
    if not exists:
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(mode=0o700, parents=True)
        (directory / "machines.yaml").write_text(f"{node_list(CONTROLLERS)}{_OTHERS}{FENCING}services: {{}}\n")
    lab = open_lab(NAME, client, directory / "machines.yaml")
    centre = DataCentre(lab, layers.ensure_stock(client, RELEASE, minimal=True), directory)
    print(f"To use the workstation: cd {directory} && PATH=$PWD/bin:$PATH")
    try:
        if not exists:
            create_surroundings(centre)
            centre.install_controllers()
            centre.install_workstation()
        yield centre
    finally:
        if not keeps:
            bringup.down(NAME, client)
            shutil.rmtree(directory)
