"""Two nodes in one sandbox, with real agents and services. Only Pacemaker's commands are stand-ins.

The first node is the sandbox itself and has systemd. The second has its own namespaces, and uses direct supervision.
"""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

from tests.support.lab.sandbox import AGENT_LOG, Outcome, Sandbox

NAMES = ("n1.example.test", "n2.example.test")
IPV4 = ("192.0.2.1", "192.0.2.2")
IPV6 = ("fd00:51::1", "fd00:51::2")
COOKIE = "echo -n cookie | install -o rabbitmq -m 400 /dev/stdin /var/lib/rabbitmq/.erlang.cookie"
# For rabbitmq-env.conf. Busy-waiting schedulers make Erlang very slow on a loaded host.
SMALL_VM = 'export ERL_FLAGS="+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none"'

_PACEMAKER = r"""#!/bin/bash
cd /tmp/attributes; me=$(uname -n); shopt -s nullglob
case "${0##*/} $1 $3" in
"crm_node --partition"*) cat members ;;
"crm_node --quorum"*) echo 1 ;;
crm_node*) echo "$me" ;;
cibadmin*) echo '<cib><configuration/><status/></cib>' ;;
*-U) echo "$4" >$me; mv $me "$2@$me" ;;
*-D) rm -f "$2@$me" ;;
*-Q) for file in "$2"@*; do echo "name=\"$2\" host=\"${file#*@}\" value=\"$(cat "$file")\""; done ;;
esac
"""
_SECOND_NODE = """
mkdir -p /srv/n2/var
cp -a --parents /etc/{mysql,rabbitmq} /var/lib/{mysql*,rabbitmq} /var/log /srv/n2
setsid unshare --net --uts --mount --pid --fork --mount-proc bash -ec '
  for path in /etc/{mysql,rabbitmq} /var/{lib,log}; do mount --bind /srv/n2$path $path; done
  mount -t tmpfs -o mode=755 run /run; touch /tmp/n2-ready; sleep infinity & wait' >/dev/null 2>&1 &
timeout 30 sh -c 'until [ -e /tmp/n2-ready ]; do sleep 0.1; done'
pid=$(pgrep -P $!)
ip link add eth0 type veth peer name eth0 netns $pid
echo $pid
"""


class _NestedNode(Sandbox):
    def __init__(self, sandbox: Sandbox) -> None:
        super().__init__(sandbox.container)
        self._pid = sandbox.sh(_SECOND_NODE)

    def run(self, *argv: str, user: str = "root") -> Outcome:
        return super().run("nsenter", "--target", self._pid, "--net", "--uts", "--mount", "--pid", *argv, user=user)


class Pair:
    """The nodes :data:`NAMES`, which can reach each other only at *addresses*. *sandbox* must have systemd."""

    def __init__(self, sandbox: Sandbox, addresses: tuple[str, str]) -> None:
        self.addresses = addresses
        self.peers = " ".join(map("=".join, zip(NAMES, addresses, strict=True)))
        sandbox.sh(COOKIE)
        replace_pacemaker(sandbox, NAMES)
        sandbox.sh(r"printf '127.0.0.1 localhost\n::1 localhost\n' >/etc/hosts")
        self.nodes = (sandbox, _NestedNode(sandbox))
        for node, name, address in zip(self.nodes, NAMES, addresses, strict=True):
            enable_ipv6(node)
            node.sh(f"""hostname {name}; echo {address} {name} {name.partition(".")[0]} >>/etc/hosts
                ip address add dev eth0 {address}/{"64 nodad" if ":" in address else "24"}
                ip link set lo up; ip link set eth0 up""")

    def write(self, path: str, template: str) -> None:
        """Write a file on both nodes. ``$address`` is the node's address, and ``$host`` the same as in a URL."""
        for node, address in zip(self.nodes, self.addresses, strict=True):
            host = f"[{address}]" if ":" in address else address
            node.sh(f"address={address} host={host}; cat >{path} <<END\n{template}\nEND")

    def agent(self, index: int, name: str, action: str, **options: object) -> Outcome:
        """Call an agent on one node. See :meth:`Sandbox.agent`."""
        values = {"peers": self.peers, "CRM_meta_on_node": NAMES[index], "timeout": 300, **options}
        return self.nodes[index].agent(name, action, **values)

    def succeed(self, name: str, action: str, **options: object) -> None:
        """Call an agent on both nodes at once, and assert that both calls succeed."""
        with ThreadPoolExecutor() as pool:
            outcomes = list(pool.map(lambda index: self.agent(index, name, action, **options), (0, 1)))
        logs = f"tail -n 30 {AGENT_LOG} {{,/srv/n2}}/var/log/{{mysql,rabbitmq,quorate}}/* || true"
        assert [outcome.rc for outcome in outcomes] == [0, 0], f"{outcomes}\n{self.nodes[0].sh(logs)}"


def replace_pacemaker(sandbox: Sandbox, members: tuple[str, ...]) -> None:
    """Install the stand-ins for Pacemaker's commands. They take the node name from ``uname -n``."""
    sandbox.sh(f"mkdir /tmp/attributes; echo {' '.join(members)} >/tmp/attributes/members")
    sandbox.sh(f"tee /usr/sbin/{{crm_node,attrd_updater,cibadmin}} <<'END'\n{_PACEMAKER}END")


def enable_ipv6(sandbox: Sandbox) -> None:
    """Enable IPv6, which Docker may have disabled. Needs the capabilities of a sandbox with systemd."""
    setting = "/mnt/sys/net/ipv6/conf/all/disable_ipv6"
    sandbox.sh(f"unshare --mount sh -ec 'mount -t proc proc /mnt; echo 0 >{setting}'")


def listen_addresses(sandbox: Sandbox, port: int) -> set[str]:
    """Return the addresses with a TCP listener on *port*."""
    lines = sandbox.sh(f"ss -Hltn sport = :{port}").splitlines()
    return {line.split()[3].rpartition(":")[0].strip("[]") for line in lines}
