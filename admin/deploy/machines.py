"""Observe and prepare the machines of a cluster. Only a POSIX shell is needed until the packages are installed."""

from __future__ import annotations

import hashlib
import re
import shlex
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from quorate.admin.cluster import Cluster, File
from quorate.admin.installer import contents, snapshots
from quorate.cib.nodeconfig import corosync, database
from quorate.cib.nodeconfig.model import ConfigFile
from quorate.lib.errors import Failed

PENDING = "/var/lib/quorate-deploy"
"""Has an empty file for each step that an unfinished run still owes this node. :mod:`.plan` names them."""
LOG = "/var/log/quorate-deploy.log"
"""The output of apt and of the schema migrations."""
PACKAGE_FILE = "/var/cache/quorate-agents.deb"
LONG_TIMEOUT = 3600.0
"""Seconds for apt, or for one migration."""

QUEUE_OPTION = "^rabbit_(quorum_queue|transient_quorum_queue|stream_fanout) = true"
"""Matches a rendered option of oslo.messaging that decides the type of a queue, if case is ignored."""

_STEP_LOCK = "/run/quorate-deploy.step"
# The output goes to a file, so that the command is not killed by SIGPIPE if the connection is lost. dpkg and schema
# migrations do not survive that. The next run waits for the lock, which -o keeps from any daemon that is started.
_TO_COMPLETION = f"""
(umask 077; touch {LOG} {_STEP_LOCK}); output=$(mktemp); trap 'rm -f "$output"' EXIT
{{ flock --shared -o {_STEP_LOCK} "$@" </dev/null; echo "exit code $?"; }} 2>&1 | tee -a {LOG} >"$output"
tail -c 65536 "$output"; [ "$(tail -n 1 "$output" | grep -o 'exit code [0-9]*$')" = "exit code 0" ]
"""

_SURVEY = f"""
umask 077; flock {_STEP_LOCK} true
(. /etc/os-release; echo "system $ID ${{VERSION_ID:-}}")
echo "hostname $(uname -n)"
for address in $(hostname -I); do echo "address $address"; done
ip -4 route list scope link | sed -n 's|^\\([0-9.]*/[0-9]*\\) .*|subnet \\1|p'
for name in $(ls {PENDING}); do echo "pending $name"; done
[ -z "$(pidof pacemakerd)" ] || echo "running pacemaker"
sed 's/#.*//; s/^/corosync /' {corosync.CONFIGURATION}
! grep -q -e '-proto_dist inet6\\?_tls' /etc/rabbitmq/rabbitmq-env.conf || echo "tls broker"
! grep -q 'REQUIRE SSL;$' {database.ACCOUNTS} || echo "tls database"
(cd /{snapshots.LINK} && find . -type f ! -path '*__pycache__*' | LC_ALL=C sort | xargs sha256sum | sha256sum |
    sed 's/^/agents /; s/ *-$//')
dpkg-query -W -f '${{db:Status-Status}} ${{Package}}\\n' "$@" | grep '^installed '
dpkg-query -W -f 'broker ${{db:Status-Status}} ${{Version}}\\n' rabbitmq-server

find /var/lib/mysql/ -mindepth 1 -maxdepth 1 \\( -name grastate.dat -o -type d ! -name mysql ! -name sys \\
    ! -name performance_schema ! -name lost+found ! -name '.*' ! -empty \\) -printf 'data %p\\n'
find /var/lib/mysql-cluster/ -maxdepth 2 -name 'ndb_*_fs' -printf 'data %p\\n'
find /var/lib/rabbitmq/mnesia/ -type d \\( -path '*/queues/*' -o -path '*/quorum/*/*' -o -path '*/stream/*' \\) \\
    -printf 'data %p\\n' -quit
grep -qs '<primitive ' /var/lib/pacemaker/cib/cib.xml && echo 'data /var/lib/pacemaker/cib/cib.xml'
grep -Eqs '^\\s*(listen|frontend)\\s' /etc/haproxy/haproxy.cfg && echo 'data /etc/haproxy/haproxy.cfg'

while read -r kind name; do
    case $kind in
        program) command -v "$name" >/dev/null && echo "program $name" ;;
        file) [ -f "$name" ] &&
            echo "file $(timeout 5 sha256sum <"$name" | cut -c-64) $(stat -c '%U %G %a' "$name") $name" ;;
        queues) [ -f "$name" ] && echo "queues $name" $(timeout 5 grep -iE '{QUEUE_OPTION}' "$name" | cut -d' ' -f1) ;;
    esac
done
exit 0
"""

# Debian starts a service when its package is installed. This policy prevents that only until the script or the
# machine stops. See /usr/share/doc/init-system-helpers/README.policy-rc.d.gz.
_APT = """
set -e
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
policy=/usr/sbin/policy-rc.d flag=/run/quorate-deploy.apt
if [ ! -e $policy ] || grep -q $flag $policy; then
    trap 'rm -f $policy $flag' EXIT
    printf '#!/bin/sh\\n[ ! -e %s ] || exit 101\\n' $flag >$policy
    chmod 755 $policy
    touch $flag
fi
apt() {
    apt-get --quiet --yes -o DPkg::Lock::Timeout=600 -o Dpkg::Options::=--force-confdef \\
        -o Dpkg::Options::=--force-confold --no-install-recommends "$@"
}
# pyScss randomly fails the configuration of Horizon's package: https://github.com/Kronuz/pyScss/issues/323.
retry() { "$@" || { dpkg --configure --pending && "$@"; }; }
"""
_DISABLE = """
[ -d /run/systemd/system ] || exit 0
for unit in $units; do
    if [ "$(systemctl is-enabled "$unit" 2>/dev/null)" = enabled ]; then systemctl disable "$unit"; fi
done
"""
# Nothing is deleted. What the packages' first start has left behind would keep the node out of the cluster.
_PREPARE = """
set -e
if [ -d /run/systemd/system ]; then
    loaded=
    for unit in pacemaker corosync $units; do
        if [ "$(systemctl is-enabled "$unit" 2>/dev/null)" = enabled ]; then systemctl disable "$unit"; fi
        if [ "$(systemctl show -p LoadState --value "$unit")" = loaded ]; then loaded="$loaded $unit"; fi
    done
    # In one transaction: an unconfigured service that keeps restarting would start the back ends that its unit wants.
    if [ -n "$loaded" ]; then
        systemctl stop $loaded
        systemctl reset-failed $loaded 2>/dev/null || true
    fi
fi
for directory in /var/lib/pacemaker/cib /var/lib/rabbitmq/mnesia; do
    if [ -n "$(ls -A $directory 2>/dev/null)" ]; then
        backup=$(mktemp -d /var/backups/before-quorate.XXXXXX)
        find $directory -mindepth 1 -maxdepth 1 -exec mv -t "$backup" {} +
    fi
done
if [ -n "$deadtime" ]; then
    # Pacemaker reads this before there is a DC, which could change the CIB.
    seed=$(mktemp)
    cibadmin --empty >"$seed"
    CIB_file=$seed crm_attribute --name dc-deadtime --update "$deadtime"
    install -o hacluster -g haclient -m 600 "$seed" /var/lib/pacemaker/cib/cib.xml
    rm -f "$seed" "$seed.sig"
fi
"""
# Arguments: true|false (whether to change anything), then NAME ADDRESS... Prints each file that needs a correction.
_ADAPT = """
set -e
applies=$1; shift
needs() { echo "$1"; $applies; }
# Horizon's package enables this site without mod_ssl, so Apache would not start.
site=/etc/apache2/sites-enabled/default-ssl.conf
if [ -e $site ] && [ ! -e /etc/apache2/mods-enabled/ssl.load ] && needs $site; then
    a2dissite -q default-ssl
fi
# uWSGI exits if it cannot enter Keystone's AppArmor profile, for example in a container.
ini=/etc/keystone/keystone-uwsgi.ini
if [ ! -d /sys/kernel/security/apparmor ] && grep -qs ^apparmor-profile $ini && needs $ini; then
    sed -i 's/^apparmor-profile/#&/; /^plugins/s/,apparmor//' $ini
fi
while [ $# -gt 0 ]; do
    found=$(getent ahosts "$1" | cut -d' ' -f1)
    if { ! echo "$found" | grep -qxF -e "$2" || echo "$found" | grep -q '^127\\.'; } && needs /etc/hosts; then
        hosts=$(readlink -f /etc/hosts); new=$hosts.quorate-new
        cp -p "$hosts" "$new"
        awk -v name="$1" -v address="$2" '/^ *#/ { print; next }
            { line = $1; for (i = 2; i <= NF; i++) if ($i != name) line = line " " $i; else found = 1 }
            !found { print } found && line != $1 { print line } { found = 0 }
            END { print address, name }' "$hosts" >"$new"
        sync "$new"
        # In a container, the file is a mount point and cannot be replaced.
        mv "$new" "$hosts" 2>/dev/null || { cat "$new" >"$hosts"; rm "$new"; }
    fi
    shift 2
done
"""
_RELOAD_UNITS = """
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
[ "$1" = no ] || systemctl restart epmd.socket
"""


@dataclass(frozen=True)
class Facts:
    """What one machine has. All of it is untrusted.

    Attributes:
        system: The distribution and its release, such as ``debian 12``.
        subnets: The IPv4 networks on its links, such as ``192.0.2.0/24``. Empty if it has no ``ip`` command yet.
        pending: The names in :data:`PENDING`.
        corosync: The text of corosync.conf, without comments.
        tls_everywhere: Whether its broker or its database's accounts have the settings of ``tls: all``.
        broker_version: The version of the installed package rabbitmq-server, or "".
        queue_options: The options that match :data:`QUEUE_OPTION` in each existing OpenStack fragment, by path.
        agents: The :func:`agents_digest` of the installed agents, or "".
        installed: Those of the wanted packages and programs that are present.
        data: Paths that show that a database, a broker, a proxy or a cluster has been in use.
        corrections: The files that :func:`adapt` would change.
        files: The :func:`fingerprint` of each wanted file that exists, by path.
        keys: The keys by index of each of Keystone's repositories, by the name of its directory.
    """

    system: str = ""
    hostname: str = ""
    addresses: frozenset[str] = frozenset()
    subnets: frozenset[str] = frozenset()
    pending: frozenset[str] = frozenset()
    runs_pacemaker: bool = False
    corosync: str = ""
    tls_everywhere: bool = False
    broker_version: str = ""
    queue_options: Mapping[str, frozenset[str]] = field(default_factory=dict)
    agents: str = ""
    installed: frozenset[str] = frozenset()
    data: tuple[str, ...] = ()
    corrections: tuple[str, ...] = ()
    files: Mapping[str, str] = field(default_factory=dict)
    keys: Mapping[str, Mapping[str, bytes]] = field(default_factory=dict, repr=False)


def fingerprint(file: ConfigFile) -> str:
    """Return the SHA-256, owner, group and mode of *file*, separated by spaces."""
    return f"{hashlib.sha256(file.content).hexdigest()} {file.owner} {file.group} {file.mode:o}"


def agents_digest() -> str:
    """Return the SHA-256 of the list of checksums of this version's code for the nodes."""
    code = sorted(contents.code().items())
    listing = "".join(f"{hashlib.sha256(content).hexdigest()}  ./{path}\n" for path, (content, _) in code)
    return hashlib.sha256(listing.encode()).hexdigest()


def is_repository(file: ConfigFile) -> bool:
    """Return whether *file* is a key in one of Keystone's repositories."""
    return file.key_store not in ("", file.path)


def survey(
    cluster: Cluster, node: str, files: Sequence[ConfigFile], packages: Sequence[str], programs: Iterable[str]
) -> Facts:
    """Return the facts of *node*, once a long command of an interrupted run has ended there. Changes nothing."""
    questions = [f"program {name}\n" for name in programs]
    questions += [f"file {file.path}\n" for file in files if not is_repository(file)]
    questions += [f"queues {file.path}\n" for file in files if b"[oslo_messaging_rabbit]" in file.content]
    argv = ["sh", "-c", _SURVEY, "sh", *packages]
    found: dict[str, list[str]] = defaultdict(list)
    for line in cluster.exec(node, argv, stdin="".join(questions), timeout=LONG_TIMEOUT).out.splitlines():
        kind, _, value = line.partition(" ")
        found[kind].append(value)
    repositories = {file.key_store: file.owner for file in files if is_repository(file)}
    entries = (each.split(" ", 4) for each in found["file"])
    return Facts(
        system="".join(found["system"]),
        hostname="".join(found["hostname"]),
        addresses=frozenset(found["address"]),
        subnets=frozenset(found["subnet"]),
        pending=frozenset(found["pending"]),
        runs_pacemaker=bool(found["running"]),
        corosync="\n".join(found["corosync"]),
        tls_everywhere=bool(found["tls"]),
        broker_version="".join(each.partition(" ")[2] for each in found["broker"] if each.startswith("installed ")),
        queue_options={words[0]: frozenset(words[1:]) for words in map(str.split, found["queues"]) if words},
        agents="".join(found["agents"]),
        installed=frozenset(found["installed"] + found["program"]),
        data=tuple(found["data"]),
        corrections=adapt(cluster, node, dry_run=True),
        files={entry[-1]: " ".join(entry[:-1]) for entry in entries},
        keys={path.rpartition("/")[2]: _read_keys(cluster, node, path, owner) for path, owner in repositories.items()},
    )


def _read_keys(cluster: Cluster, node: str, directory: str, owner: str) -> dict[str, bytes]:
    """Read as the *owner*, who could otherwise point a link at a file of root."""
    script = 'id "$1" >/dev/null 2>&1 || exit 0; runuser -u "$1" -- grep -rs "" "$2/"; exit 0'
    output = cluster.exec(node, ["sh", "-c", script, "sh", owner, directory]).out
    return {index: key.encode() for index, key in re.findall(r"/(\d{1,9}):([\w+/-]{43}=)$", output, re.MULTILINE)}


def mark(cluster: Cluster, node: str, names: Collection[str]) -> None:
    """Record on the disk of *node* that the steps *names* are owed to it."""
    script = f'mkdir -p {PENDING} && cd {PENDING} && touch -- "$@" && sync -- "$@" .'
    cluster.exec(node, ["sh", "-c", script, "sh", *sorted(names)])


def unmark(cluster: Cluster, node: str, names: Collection[str]) -> None:
    """Record that the steps *names* are done."""
    if names:
        script = f'cd {PENDING} || exit 0; rm -f -- "$@" && sync .'
        cluster.exec(node, ["sh", "-c", script, "sh", *sorted(names)])


def run_to_completion(
    cluster: Cluster, node: str, argv: Sequence[str], title: str, env: Mapping[str, str] | None = None
) -> str:
    """Run *argv* so that it finishes even if this program is killed, and return the end of its output.

    Raises Failed, naming the command by its *title*.
    """
    command = ["sh", "-c", _TO_COMPLETION, "sh", *argv]
    result = cluster.exec(node, command, timeout=LONG_TIMEOUT, env=env, check=False)
    if result.rc:
        tail = "".join(f"\n  {line}" for line in result.out.strip().splitlines()[-8:])
        raise Failed(f"{node}: {title} failed. The end of {LOG} there is:{tail}")
    return result.out


def install_packages(cluster: Cluster, node: str, packages: Sequence[str], agents: bytes, units: Sequence[str]) -> None:
    """Install *packages* and the package *agents*, if it is not empty. No service is started, now or at boot."""
    script = _APT + "dpkg --configure --pending || true\n"
    if packages:
        script += f"apt update\nretry apt install --no-upgrade {shlex.join(packages)}\n"
    if agents:
        cluster.put(node, [File(PACKAGE_FILE, agents)])
        # dpkg needs no package lists. apt adds missing dependencies, and waits for the lock if dpkg did not get it.
        install = f"dpkg --force-confold --install {PACKAGE_FILE}"
        script += f"{install} || {{ apt update; apt install --fix-broken --no-remove; {install}; }}\n"
    run_to_completion(cluster, node, _with_units(script + _DISABLE, units), "installing the packages")


def upgrade_packages(cluster: Cluster, node: str, units: Sequence[str]) -> None:
    """Upgrade all packages of *node* within its release, keeping its configuration files. No service is started."""
    script = f"{_APT}apt update\nretry apt upgrade --with-new-pkgs\n{_DISABLE}"
    run_to_completion(cluster, node, _with_units(script, units), "upgrading the packages")


def _with_units(script: str, units: Sequence[str]) -> list[str]:
    return ["sh", "-c", f"units=$1\n{script}", "sh", " ".join(units)]


def prepare(cluster: Cluster, node: str, units: Sequence[str], dc_deadtime: str) -> None:
    """Stop the standalone services of a new *node*, and move their empty state to /var/backups."""
    script = f"deadtime={shlex.quote(dc_deadtime)}\n{_PREPARE}"
    run_to_completion(cluster, node, _with_units(script, units), "stopping the standalone services")


def adapt(cluster: Cluster, node: str, *, dry_run: bool = False) -> tuple[str, ...]:
    """Correct the defaults of Debian that keep a service from starting, and make the nodes' names resolve.

    Debian maps a machine's own name to 127.0.1.1, where its peers cannot reach it. With *dry_run*, change nothing, and
    return the files that need a correction.
    """
    names = [word for each in cluster.topology.nodes for word in (each.name, each.address)]
    output = cluster.exec(node, ["sh", "-c", _ADAPT, "sh", "false" if dry_run else "true", *names]).out
    return tuple(dict.fromkeys(output.splitlines())) if dry_run else ()


def install_files(cluster: Cluster, node: str, script: bytes, options: Sequence[str]) -> list[str]:
    """Run the rendered install.sh, and return the paths that it has changed. Raises Failed with its refusal."""
    result = cluster.exec(node, ["sh", "-s", "--", *options], stdin=script, timeout=300, check=False)
    if result.rc:
        raise Failed(f"{node}: {result.last_line().removeprefix('install.sh: ')}")
    return re.findall(r"^installed (.*)", result.out, re.MULTILINE)


def reload_units(cluster: Cluster, node: str, *, epmd: bool) -> None:
    """Make systemd read its files again. With *epmd*, move its socket, for which the broker must be stopped."""
    cluster.exec(node, ["sh", "-ec", _RELOAD_UNITS, "sh", "yes" if epmd else "no"], timeout=120)


def systemctl(cluster: Cluster, node: str, *arguments: str) -> None:
    """Run systemctl on *node*, which may have left the topology. Another init system must start the cluster itself."""
    script = '[ ! -d /run/systemd/system ] || exec systemctl "$@"'
    result = cluster.remote.run(node, ["sh", "-c", script, "sh", *arguments], timeout=LONG_TIMEOUT)
    if result.rc:
        raise Failed(f"{node}: `systemctl {' '.join(arguments)}` failed: {result.last_line()}")
