"""Attack the output of ``quorate config render`` as a service account, a local user and a client without an account."""

from __future__ import annotations

import shlex
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate.admin.workstation.cluster import File
from quorate.admin.workstation.nodeconfig.installer import install_script
from quorate.admin.workstation.nodeconfig.render import HYPERVISORS, render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.cib.topology.reader import parse_topology
from quorate.lab.docker import archive
from quorate.lab.docker.lab import Lab
from tests.support.lab import tables
from tests.support.lab.haproxy import wait_for_check
from tests.support.lab.sandbox import Sandbox
from tests.support.waiting import until

pytestmark = [pytest.mark.stage("agents"), pytest.mark.timeout(900)]

TOPOLOGY = parse_topology("""
nodes: [{name: n1, address: 192.0.2.1}]
fencing: none
tls: sst
services: {galera: {}, rabbitmq: {}, keystone: {}, nova-api: {}, nova-metadata: {}, dashboard: {}}
resources: {memcached: {agent: "systemd:memcached", clone: {}}}
frontend: {kind: virtual-ip, addresses: {public: 192.0.2.10}}
config:
  haproxy: {maxconn: 240}
  rabbitmq-env: {SERVER_ADDITIONAL_ERL_ARGS: +S 1:1, CTL_ERL_ARGS: +S 1:1}
  galera: {wsrep_provider_options: gcache.size=16M}
""")
INSTALL = "sh /root/install.sh"
COOKIE = "/var/lib/rabbitmq/.erlang.cookie"

# Replaces the script's temporary directory with a link to one that root owns too.
SWAP_TEMPORARY_DIRECTORY = f"""
import ctypes, os
os.chdir("/var/lib/rabbitmq")
os.chmod("{COOKIE}", 0o600)
os.mkdir("/tmp/new"); os.symlink("/srv/canary/file", "/tmp/new/.erlang.cookie")
libc = ctypes.CDLL(None); events = libc.inotify_init(); libc.inotify_add_watch(events, b".", 0x100)
open("/tmp/ready", "w")
name = os.read(events, 4096)[16:].split(b"\\0")[0]
os.rename(name, "moved"); os.symlink("/tmp", name)
"""
# Replaces a parent directory once the script has checked everything and has begun to install.
SWAP_PARENT = """
import ctypes, os
os.chdir("/etc/nova")
libc = ctypes.CDLL(None); events = libc.inotify_init(); libc.inotify_add_watch(events, b"/var/backups", 0x100)
open("/tmp/ready", "w")
os.read(events, 4096)
os.rename("nova.conf.d", "moved"); os.symlink("/srv/canary", "nova.conf.d")
"""
SLOW_CLIENTS = r"""
import multiprocessing, socket, time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
class Api(BaseHTTPRequestHandler):
    def do_GET(self): self.send_response(200); self.end_headers()
    def do_POST(self): self.rfile.read(int(self.headers["Content-Length"])); self.do_GET()
# The server logs the last, aborted request while this script ends. In a thread, that would crash the interpreter.
server = ThreadingHTTPServer(("192.0.2.1", 5000), Api)
multiprocessing.get_context("fork").Process(target=server.serve_forever, daemon=True).start()
def send(data, source, target=("192.0.2.10", 5001)):
    client = socket.create_connection(target, 8, (source, 0))
    client.sendall(data)
    return client
def flood(sources):
    for source in sources:
        client = socket.socket(); client.bind((source, 0)); client.setblocking(False)
        client.connect_ex(("192.0.2.10", 5001))
        yield client
    time.sleep(2)
def trickle(client):
    client.settimeout(1)
    for _ in range(90):
        try: return client.recv(12)
        except TimeoutError: client.send(b"x")
get, post = b"GET / HTTP/1.0\r\n\r\n", b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 99999\r\n\r\n"
while b"200" not in send(get, "127.0.1.1").recv(12): time.sleep(1)
long_body = send(post + bytes(30000), "127.0.1.1")
for slow in (get[:-2] + b"X: ", post):
    assert trickle(send(slow, "127.0.1.2")) == b"HTTP/1.1 408"
    long_body.send(b"x")
held = list(flood(["127.0.1.3"] * 200))
assert b"200" in send(get, "127.0.1.4").recv(12), "one address locks out the others"
held += flood(f"127.0.2.{each}" for each in range(1, 200))
assert b"200" in send(get, "127.0.0.1", ("127.0.0.1", 5001)).recv(12), "outsiders lock out the services"
assert b"MariaDB" in send(b"", "127.0.0.1", ("127.0.0.1", 3307)).recv(99)
assert trickle(long_body) == b"HTTP/1.1 504"
"""
# Keystone reads the ids of its cache regions first. Their usual names are constant.
POISON = """
import hashlib, memcache, os
class Payload:
    def __reduce__(self): return os.system, ("touch /tmp/poisoned",)
client = memcache.Client(["192.0.2.1:11211"])
assert client.set(hashlib.sha1(b"<<<region>>>:shared default").hexdigest(), Payload())
"""
USE_CACHE = """
import keystone.conf
from keystone.common import cache
keystone.conf.configure(); keystone.conf.CONF([], project="keystone")
cache.configure_cache(); cache.configure_invalidation_region()
region = cache.CACHE_REGION
region.set_multi({"a": 1, "b": 2}); region.delete("b")
assert (region.get("a"), region.get_or_create("b", lambda: 3)) == (1, 3)
region.invalidate()
assert not region.get("a")
"""


def copy_script(sandbox: Sandbox, secrets: Secrets) -> None:
    script = install_script("n1", render(TOPOLOGY, secrets).files["n1"])
    root = archive.ImageAccounts({"root": 0}, {"root": 0})
    archive.put_files(sandbox.container, [File("/root/install.sh", script, mode=0o600)], root)


def install(sandbox: Sandbox) -> dict[str, bytes]:
    """Give *sandbox* its addresses and files, and return the secrets."""
    secrets = Secrets({})
    copy_script(sandbox, secrets)
    sandbox.sh("ip address add 192.0.2.1/32 dev lo; ip address add 192.0.2.10/32 dev lo")
    assert sandbox.sh(f"{INSTALL} --replace-keys > /dev/null") == ""
    return secrets.generated


def python(code: str) -> str:
    return f"python3 -c {shlex.quote(code)}"


@pytest.mark.parametrize(
    ("user", "attack"), [("rabbitmq", SWAP_TEMPORARY_DIRECTORY), ("nova", SWAP_PARENT)], ids=["temporary", "parent"]
)
def test_install_script_cannot_be_redirected_while_it_runs(sandbox: Sandbox, user: str, attack: str) -> None:
    install(sandbox)
    sandbox.sh("install -D -m 600 /etc/hostname /srv/canary/file; echo >> /etc/corosync/corosync.conf")
    # Slow down the script's commands, so that the attacker always wins the race.
    sandbox.sh(r"""mv /usr/bin/mktemp /usr/local/bin/
        printf '#!/bin/sh\n/usr/local/bin/mktemp "$@"; sleep 1\n' | install /dev/stdin /usr/bin/mktemp
        echo >> /etc/nova/nova.conf.d/60-quorate.conf""")
    canary = "find /srv/canary -printf '%p %u %m %s\n'"
    before = sandbox.sh(canary)
    sandbox.sh(f"runuser -u {user} -- {python(attack)} >/dev/null 2>&1 & until [ -e /tmp/ready ]; do sleep 0.1; done")
    outcome = sandbox.run(*INSTALL.split())
    assert sandbox.sh(canary) == before
    assert outcome.rc == 2, outcome.output
    assert "another account" in outcome.output, outcome.output


def test_install_script_follows_only_roots_links_and_opens_no_fifo(sandbox: Sandbox) -> None:
    sandbox.sh("mkdir -p /srv; mv /var/lib/rabbitmq /srv/broker; ln -s ../../srv/broker /var/lib/rabbitmq")
    sandbox.sh(f"mkfifo {COOKIE}; ln -sf /etc/shadow /etc/rabbitmq/rabbitmq-env.conf", user="rabbitmq")
    shadow = sandbox.sh("cat /etc/shadow")
    secrets = install(sandbox)
    assert sandbox.sh("cat /srv/broker/.erlang.cookie").encode() == secrets["erlang-cookie"]
    assert sandbox.sh("cat /etc/shadow") == shadow
    assert sandbox.sh(INSTALL) == ""


def test_install_script_replaces_no_secret_unless_told_to(sandbox: Sandbox) -> None:
    secrets = install(sandbox)
    others = Secrets({})
    render(TOPOLOGY, others)
    # No file of a controller has this password.
    del others.generated["hypervisor-amqp-password"]
    for name, value in others.generated.items():
        if "tls/" in name or value == secrets[name]:
            # A certificate may be renewed at any time, and the node ids are the same in every render.
            continue
        copy_script(sandbox, Secrets(secrets | {name: value}))
        outcome = sandbox.run(*INSTALL.split(), "--dry-run")
        assert outcome.rc == 2, name
        assert value.decode("latin-1") not in outcome.output

    copy_script(sandbox, Secrets(secrets | {"nova-db-password": b"changed"}))
    for option in ("--keep-keys", "--replace-keys"):
        assert sandbox.run(*INSTALL.split(), option).rc == 2
    sandbox.sh(f"{INSTALL} --replace-passwords; grep nova:changed@ /etc/nova/nova.conf.d/*")


def test_install_script_overrides_no_password_of_an_existing_cluster(sandbox: Sandbox) -> None:
    copy_script(sandbox, Secrets({}))
    sandbox.sh("echo 'connection = mysql://nova:in-use@database/nova' >> /etc/nova/nova.conf")
    outcome = sandbox.run(*INSTALL.split(), "--replace-keys")
    assert outcome.rc == 2
    assert "/etc/nova/nova.conf has another password" in outcome.output


def test_only_haproxy_listens_on_the_public_address(systemd_sandbox: Sandbox) -> None:
    node = systemd_sandbox
    install(node)
    # As on a new Debian host. Docker's /etc/hosts cannot be renamed.
    node.sh("printf '127.0.0.1 localhost\\n127.0.1.1 n1\\n' > /etc/hosts")
    node.sh("systemctl daemon-reload && systemctl restart epmd.socket")
    node.sh("systemctl start rabbitmq-server keystone apache2 memcached haproxy")
    ports = {"5672", "25672", "35672", "4369", "5000", "80", "11211"}
    node.sh("until ss -ltn | grep -q :5000; do sleep 1; done")
    # The CLI tool listens too while it runs.
    node.sh("""rabbitmqctl eval 'os:cmd("ss -ltnH > /tmp/sockets").'""")
    sockets = node.sh("awk '{print $4}' /tmp/sockets").split()
    found = [each.rpartition(":") for each in sockets]
    assert {port for address, _, port in found if address == "192.0.2.1"} == ports
    assert {address for address, _, port in found if port in ports} == {"192.0.2.1", "127.0.0.1"}


def test_the_hypervisors_proxy_runs_unprivileged_beside_haproxy(systemd_sandbox: Sandbox) -> None:
    node = systemd_sandbox
    script = install_script(HYPERVISORS, render(TOPOLOGY, Secrets(install(node))).files[HYPERVISORS]).decode()
    install_proxy = f"sh -c {shlex.quote(script)} sh --any-host 2>&1"
    assert "quorate-amqp-proxy.service is not running" in node.sh(install_proxy)
    # Docker lets every account use the low ports.
    node.sh("unshare --mount sh -c 'mount -t proc proc /mnt; echo 1024 > /mnt/sys/net/ipv4/ip_unprivileged_port_start'")
    node.sh("systemd-run socat TCP-LISTEN:5672,fork 'EXEC:echo broker'")
    node.sh("systemctl start haproxy && systemctl enable --now quorate-amqp-proxy")
    assert node.sh(install_proxy) == ""
    assert node.sh("ps -o user= -p $(systemctl show -P MainPID quorate-amqp-proxy)").strip() == "haproxy"
    answers = "timeout 20 sh -c 'until socat -u TCP:127.0.0.1:573 - | grep broker; do sleep 1; done'"
    node.sh(answers)
    node.sh("systemctl stop haproxy && systemctl kill -s KILL quorate-amqp-proxy && sleep 1")
    node.sh(answers)


def test_clients_without_an_account_cannot_block_the_proxy(systemd_sandbox: Sandbox) -> None:
    node = systemd_sandbox
    install(node)
    node.sh("galera_new_cluster; systemctl start haproxy")
    node.sh("mariadb < /etc/quorate/accounts.sql")
    wait_for_check(node, "galera", "UP,L7OK")
    node.sh(python(SLOW_CLIENTS), user="nobody")

    failures = "echo show stat | socat -t 20 - /run/haproxy/admin.sock | grep ^galera,n1 | cut -d, -f18,22"
    before = node.sh(failures)
    login = "mariadb -h 127.0.0.1 -P 3307 -u haproxy"
    assert "max_user_connections" in node.sh(f"for _ in $(seq 40); do {login} -e 'DO SLEEP(10)' & done; wait")
    node.sh(f"""{login} -e "SET PASSWORD = PASSWORD('mine')"; sleep 5""")
    assert node.sh(failures) == before


def test_other_clients_of_memcached_cannot_reach_keystones_entries(systemd_sandbox: Sandbox) -> None:
    node = systemd_sandbox
    install(node)
    node.sh("systemctl start memcached; until ss -ltn | grep -q :11211; do sleep 0.2; done")
    node.sh(python(POISON), user="nobody")
    node.sh(python(USE_CACHE), user="keystone")
    node.sh("test ! -e /tmp/poisoned")
    for command in ("lru_crawler metadump all", "stats cachedump 1 0", "watch fetchers"):
        assert "not allowed" in node.sh(f"echo {command} | socat -t 2 - TCP:192.0.2.1:11211,crlf")

    node.sh("sed -i /^proxies/d /etc/keystone/keystone.conf.d/60-quorate.conf")
    node.run("bash", "-c", python(USE_CACHE), user="keystone")
    node.sh("test -e /tmp/poisoned")


def test_a_client_sees_its_commit_on_a_server_that_lags(lab: Lab) -> None:
    writer, standby, _ = lab.nodes
    password = tables.prepare_database(lab)
    assert tables.rows(lab, standby, password) == 0
    pause = "FLUSH TABLES WITH READ LOCK; DO SLEEP(5)"
    is_paused = ["mariadb", "-NBe", "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'DO SLEEP%'"]
    with ThreadPoolExecutor(1) as pool, tables.database(lab, standby, password) as moved, moved.cursor() as cursor:
        pool.submit(lab.exec, standby, ["mariadb", "-e", pause])
        until(lambda: bool(lab.exec(standby, is_paused).out), 10)
        tables.write(lab, writer, password, 1)
        assert cursor.execute("SELECT id FROM rows_written") == 1
