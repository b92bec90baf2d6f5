"""BIND in a sandbox, configured with the key and the zone statement from ``quorate config render``."""

from __future__ import annotations

from collections.abc import Iterable

from quorate.admin.workstation.nodeconfig.model import ConfigFile
from tests.support.lab.sandbox import Sandbox

ZONE = "cloud.test"
NAME = f"api.{ZONE}"

_CONFIGURE = f"""
install -m 600 /etc/quorate/dns-alias.key /etc/bind/
echo '@ 5 SOA ns root 1 60 60 600 5
@ 5 NS ns
ns 5 A 127.0.0.1' >/var/lib/bind/db.{ZONE}
echo 'controls {{}}; include "/etc/quorate/dns-alias.named.conf";
options {{ directory "/tmp"; pid-file "/tmp/named.pid"; recursion no; dnssec-validation no; notify no; }};
' >/etc/bind/named.conf
chown -R bind /etc/bind /var/lib/bind
"""


def install(sandbox: Sandbox, files: Iterable[ConfigFile]) -> None:
    """Write rendered *files* as root."""
    for file in files:
        sandbox.sh(f"printf %b '{_escaped(file.content)}' | install -D -m {file.mode:o} /dev/stdin {file.path}")


def _escaped(content: bytes) -> str:
    return "".join(f"\\x{byte:02x}" for byte in content)


class Bind:
    """The primary server of :data:`ZONE`, running in *sandbox*, where the rendered files must be installed."""

    def __init__(self, sandbox: Sandbox) -> None:
        self.sandbox = sandbox
        sandbox.sh(_CONFIGURE)
        self.start()

    def start(self) -> None:
        self.sandbox.sh(f"""named -u bind -n 1 -L /tmp/named.log
            timeout 60 sh -c 'until dig +tcp @127.0.0.1 {ZONE} SOA | grep -q NOERROR; do sleep 0.1; done'""")

    def signal(self, name: str) -> None:
        self.sandbox.sh(f"kill -{name} $(cat /tmp/named.pid)")

    def addresses(self) -> set[str]:
        """The A and AAAA records of :data:`NAME`, according to dig."""
        return set(self.sandbox.sh(f"dig +short @127.0.0.1 {NAME} A {NAME} AAAA").split())

    def serial(self) -> str:
        """The zone's serial number, which every effective update changes."""
        return self.sandbox.sh(f"dig +short @127.0.0.1 {ZONE} SOA").split()[2]

    def update(self, *commands: str) -> None:
        """Send nsupdate *commands*, such as ``add NAME 5 A 192.0.2.1``, as one update."""
        script = "\n".join(("server 127.0.0.1", *commands, "send"))
        self.sandbox.sh(f"echo '{script}' | nsupdate -k /etc/bind/dns-alias.key")
