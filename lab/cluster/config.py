"""The configuration of a node: which files a lab writes into it, rendered from its layout and secrets.

Pure. A file that holds a secret is readable by root and its service alone, and is the only place of it.
"""

from __future__ import annotations

import base64

from quorate.cib.topology.model import Node
from quorate.lab.cluster.secrets import Secrets
from quorate.lab.docker.archive import File
from quorate.lab.docker.containers import ACCEPT_QUEUE, GATEWAY_PROGRAM, GATEWAY_SECRET
from quorate.lab.layout import Layout

TOKEN_MS = 1000
DATABASE_PORT = 3307
KEYSTONE_PORT = 5001
NOVA_PORT = 8773
KEYSTONE_URL = f"http://127.0.0.1:{KEYSTONE_PORT}/v3"
NOVA_URL = f"http://127.0.0.1:{NOVA_PORT}/v2.1"
REGION = "RegionOne"
CHECK_USER = "haproxy"
AMQP_USER = "openstack"
FENCING_SECRET = "/etc/quorate/fencing.secret"
AMQP_LOGIN = "/etc/quorate/rabbitmq.login"
SHA2 = "caching_sha2_password"
"""How a user proves itself to MySQL 9, which knows no older way."""
GALERA_SERVING = (b"4", b"2")
"""``wsrep_local_state``: Synced, and Donor/Desynced, which serves too (a donor may be the last node that does)."""


def node_files(layout: Layout, secrets: Secrets, node: Node, *, ndb: bool = False) -> tuple[File, ...]:
    """Every file that makes a container of the node image into *node* of this lab (*ndb*: on MySQL Cluster)."""
    return (
        File("/etc/corosync/corosync.conf", corosync_conf(layout).encode()),
        File("/etc/corosync/authkey", base64.b64decode(secrets.corosync_key), mode=0o400),
        File(FENCING_SECRET, secrets.fencing_secret.encode(), mode=0o400),
        File(AMQP_LOGIN, f"username = {AMQP_USER}\npassword = {secrets.amqp_password}\n".encode(), mode=0o400),
        File("/etc/mysql/mariadb.conf.d/61-members.cnf", mariadb_members(layout).encode()),
        File("/etc/haproxy/haproxy.cfg", haproxy_cfg(layout, ndb=ndb).encode()),
        File("/var/lib/rabbitmq/.erlang.cookie", secrets.erlang_cookie.encode(), "rabbitmq", "rabbitmq", 0o400),
        File("/etc/rabbitmq/rabbitmq-env.conf", rabbitmq_env(node).encode(), "root", "rabbitmq"),
        File("/etc/rabbitmq/rabbitmq.conf", rabbitmq_conf().encode(), "root", "rabbitmq"),
        File("/etc/keystone/keystone.conf", keystone_conf(secrets, ndb=ndb).encode(), "root", "keystone", 0o640),
        *_keys("/etc/keystone/fernet-keys", secrets.fernet_keys),
        *_keys("/etc/keystone/credential-keys", secrets.credential_keys),
        File("/etc/nova/nova.conf", nova_conf(layout, secrets, node, ndb=ndb).encode(), "root", "nova", 0o640),
        File(
            "/etc/openstack-dashboard/local_settings.d/_9000_lab.py",
            dashboard_settings(secrets).encode(),
            "root",
            "www-data",
            0o640,
        ),
    )


def gateway_files(secrets: Secrets, program: bytes) -> tuple[File, ...]:
    """What the gateway's container needs: its program and the secret that its clients sign with."""
    return (
        File(GATEWAY_PROGRAM, program),
        File(GATEWAY_SECRET, secrets.fencing_secret.encode(), mode=0o400),
    )


def corosync_conf(layout: Layout) -> str:
    """knet with encryption; votequorum over the named nodes."""
    nodes = "".join(
        f"    node {{\n        ring0_addr: {node.address}\n        name: {node.name}\n"
        f"        nodeid: {number}\n    }}\n"
        for number, node in enumerate(layout.nodes, 1)
    )
    return f"""\
totem {{
    version: 2
    cluster_name: {layout.name}
    transport: knet
    crypto_cipher: aes256
    crypto_hash: sha256
    token: {TOKEN_MS}
}}
nodelist {{
{nodes}}}
quorum {{
    provider: corosync_votequorum
}}
logging {{
    to_logfile: yes
    logfile: /var/log/corosync/corosync.log
    to_syslog: no
    timestamp: hires
}}
"""


def galera_check() -> tuple[bytes, bytes, str]:
    """What asks a MariaDB whether it serves: login, question, and the rows that mean yes (a regular expression in hex).

    A connect or a login is not enough: a Galera node that is joining, donating or without quorum accepts both.
    The user has no password and no privilege; the login can therefore be written down as bytes.
    """
    return _check("wsrep_local_state", GALERA_SERVING)


def ndb_check() -> tuple[bytes, bytes, str]:
    """The same for the SQL node of a MySQL Cluster, which accepts a login without any data node, too."""
    return _check("Ndb_number_of_ready_data_nodes", tuple(b"123456789"[i : i + 1] for i in range(9)), SHA2)


def _check(variable: str, good: tuple[bytes, ...], plugin: str = "") -> tuple[bytes, bytes, str]:
    # long password, protocol 4.1, secure connection, and the name of the plugin if there is one
    capabilities = 0x00000001 | 0x00000200 | 0x00008000 | (0x00080000 if plugin else 0)
    login = (
        capabilities.to_bytes(4, "little")
        + (1 << 24).to_bytes(4, "little")
        + bytes([33])  # utf8
        + bytes(23)
        + CHECK_USER.encode()
        + b"\0\0"  # no password
        + (plugin.encode() + b"\0" if plugin else b"")
    )
    question = f"\x03SHOW STATUS LIKE '{variable}'".encode()
    name = variable.encode()
    states = "|".join(state.hex() for state in good)
    # haproxy writes what it received in capital hexadecimal digits before it compares.
    row = (bytes([len(name)]) + name + bytes([1])).hex().upper() + f"({states})"
    return _packet(login, 1), _packet(question, 0), row


def haproxy_cfg(layout: Layout, *, ndb: bool = False) -> str:
    """The services' way to each other, on the loopback of every node.

    One SQL node takes all queries (the same on every node, so that transactions do not collide); keystone and
    nova-api are spread.
    """
    login, question, row = ndb_check() if ndb else galera_check()
    database, greeting = ("ndb-sql", SHA2) if ndb else ("galera", "mysql_native_password")
    databases = "\n".join(
        f"    server {node.name} {node.address}:3306 check tcp-ut 3s{' backup' if i else ''}"
        for i, node in enumerate(layout.nodes)
    )
    return f"""\
global
    maxconn 2000
    nbthread 1
    stats socket /run/haproxy/admin.sock mode 600 level admin

defaults
    log global
    retries 3
    option redispatch 1
    timeout connect 1s
    timeout check 3s
    timeout queue 5s
    timeout client 1h
    timeout server 1h
    # A check that is late on a busy machine takes nothing away (fall 3); a connection that is refused does, at once.
    default-server inter 1s fastinter 500ms downinter 1s fall 3 rise 1 observe layer4 error-limit 1 on-error mark-down

listen {database}
    bind 127.0.0.1:{DATABASE_PORT}
    mode tcp
    # With one active server haproxy pauses this long (1 s at most) before it takes a refused connection to a backup.
    timeout connect 300ms
    option clitcpka
    option srvtcpka
    # A node without power answers nothing: its connections are given up after some 3 s. Those of a node that is merely
    # marked down end by themselves; to cut them (shutdown-sessions) would also cut what is just being sent elsewhere.
    srvtcpka-idle 2s
    srvtcpka-intvl 1s
    srvtcpka-cnt 2
    option tcp-check
    tcp-check connect
    tcp-check expect string {greeting}
    tcp-check send-binary {login.hex()}
    tcp-check expect binary 0700000200
    tcp-check send-binary {question.hex()}
    # Whatever it answers is looked at as it comes: without min-recv another state than these is waited out, for 3 s.
    tcp-check expect min-recv 0 rbinary {row}
    tcp-check send-binary {_packet(bytes([1]), 0).hex()}
{databases}

{_http_proxy("keystone", KEYSTONE_PORT, 5000, "/v3", layout)}
{_http_proxy("nova-api", NOVA_PORT, 8774, "/", layout)}"""


def _http_proxy(name: str, port: int, backend: int, probe: str, layout: Layout) -> str:
    servers = "\n".join(f"    server {node.name} {node.address}:{backend} check" for node in layout.nodes)
    return f"""\
listen {name}
    bind 127.0.0.1:{port}
    mode http
    balance roundrobin
    retry-on conn-failure empty-response
    option httpchk GET {probe}
    http-check expect rstatus ^[23]
    timeout client 60s
    timeout server 60s
    timeout http-keep-alive 1s
    default-server inter 2s fastinter 500ms downinter 1s fall 3 rise 1
{servers}
"""


def mariadb_members(layout: Layout) -> str:
    """Galera's members, and who feeds a joining one: rather not the first, which takes everybody's queries (haproxy).

    What an agent says on the command line comes before the address here, but not every agent says it each time that
    it runs the server: without one, the server does not even tell the position of its data.
    """
    donors = "".join(f"{node.name}," for node in reversed(layout.nodes[1:]))
    members = ",".join(node.address for node in layout.nodes)
    return f"[mysqld]\nwsrep_sst_donor = {donors}\nwsrep_cluster_address = gcomm://{members}\n"


def rabbitmq_env(node: Node) -> str:
    """The Erlang VM of *node*. Its schedulers do not spin: a lab has few processors."""
    return (
        f"NODENAME=rabbit@{node.name}\n"
        "CONF_ENV_FILE=/etc/rabbitmq/rabbitmq-env.conf\n"
        'SERVER_ADDITIONAL_ERL_ARGS="+S 2:2 +sbwt none +sbwtdcpu none +sbwtdio none"\n'
        'CTL_ERL_ARGS="+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none"\n'
    )


def rabbitmq_conf() -> str:
    """A broker that pauses itself in a minority, within the memory of a lab.

    A swarm of clients that comes back at once has to wait in line, not be turned away: 128 places are too few for it.
    And it has to fit: above the watermark a broker takes no more messages from anybody, in the whole cluster. The log
    of quorum queues grows to half a gigabyte by default, which is much of a lab's disk.
    """
    return f"""\
listeners.tcp.1 = 0.0.0.0:5672
tcp_listen_options.backlog = {ACCEPT_QUEUE}
cluster_partition_handling = pause_minority
vm_memory_high_watermark.absolute = 2500MB
raft.wal_max_size_bytes = 67108864
disk_free_limit.absolute = 200MB
log.file.level = info
"""


def keystone_conf(secrets: Secrets, *, ndb: bool = False) -> str:
    """Identity with shared fernet keys. A database that is away is reported soon, not waited for."""
    return f"""\
[DEFAULT]
log_dir = /var/log/keystone
log_file = keystone.log

[database]
connection = {_database_url("keystone", secrets.keystone_db_password, "keystone", ndb)}
{_POOL}
[token]
provider = fernet
expiration = 14400

[fernet_tokens]
key_repository = /etc/keystone/fernet-keys

[credential]
key_repository = /etc/keystone/credential-keys

[cache]
# As with the memcached of a real deployment; within the process, so that it is no further service that can fail.
# The database is asked again after this many seconds.
enabled = true
backend = dogpile.cache.memory
expiration_time = 30

[oslo_policy]
policy_dirs = /etc/keystone/policy.d
"""


def nova_conf(layout: Layout, secrets: Secrets, node: Node, *, ndb: bool = False) -> str:
    """The compute API alone: key pairs and flavors need no compute node."""
    rabbits = ",".join(f"{AMQP_USER}:{secrets.amqp_password}@{peer.address}:5672" for peer in layout.nodes)
    return f"""\
[DEFAULT]
my_ip = {node.address}
log_dir = /var/log/nova
log_file = nova-api.log
state_path = /var/lib/nova
enabled_apis = osapi_compute
transport_url = rabbit://{rabbits}/

[api]
auth_strategy = keystone

[api_database]
connection = {_database_url("nova", secrets.nova_db_password, "nova_api", ndb)}
{_POOL}
[database]
connection = {_database_url("nova", secrets.nova_db_password, "nova", ndb)}
{_POOL}
[keystone_authtoken]
www_authenticate_uri = {KEYSTONE_URL}
auth_url = {KEYSTONE_URL}
auth_type = password
project_domain_name = Default
user_domain_name = Default
project_name = service
username = nova
password = {secrets.nova_password}
region_name = {REGION}
http_connect_timeout = 6
http_request_max_retries = 3

[oslo_concurrency]
lock_path = /var/lib/nova/tmp

[oslo_messaging_rabbit]
kombu_reconnect_delay = 0.5

[oslo_policy]
policy_dirs = /etc/nova/policy.d

[wsgi]
api_paste_config = /etc/nova/api-paste.ini
"""


def dashboard_settings(secrets: Secrets) -> str:
    """Horizon's last word: sessions live in signed cookies, so that every dashboard accepts every session."""
    return f"""\
ALLOWED_HOSTS = ["*"]
SECRET_KEY = {secrets.horizon_key!r}
OPENSTACK_KEYSTONE_URL = {KEYSTONE_URL!r}
SESSION_ENGINE = "django.contrib.sessions.backends.signed_cookies"
CACHES = {{"default": {{"BACKEND": "django.core.cache.backends.locmem.LocMemCache"}}}}
"""


_POOL = """\
max_pool_size = 5
max_overflow = 10
connection_recycle_time = 300
max_retries = 2
retry_interval = 1
"""


def _database_url(user: str, password: str, database: str, ndb: bool) -> str:
    options = "charset=utf8&connect_timeout=5" + ("&plugin=quorate_ndb_durable" if ndb else "")
    return f"mysql+pymysql://{user}:{password}@127.0.0.1:{DATABASE_PORT}/{database}?{options}"


def _keys(folder: str, keys: tuple[str, ...]) -> tuple[File, ...]:
    return tuple(
        File(f"{folder}/{number}", key.encode(), "keystone", "keystone", 0o400) for number, key in enumerate(keys)
    )


def _packet(payload: bytes, sequence: int) -> bytes:
    return len(payload).to_bytes(3, "little") + bytes([sequence]) + payload
