"""Render a node's configuration files from the lab's layout and secrets, without I/O.

Files that contain a secret are readable only by root and the service that needs it.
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
"""The authentication plugin for MySQL 9, which has removed mysql_native_password."""
GALERA_SERVING = (b"4", b"2")
"""Healthy ``wsrep_local_state`` values: Synced and Donor/Desynced (a donor may be the only node still serving)."""


def node_files(layout: Layout, secrets: Secrets, node: Node, *, ndb: bool = False) -> tuple[File, ...]:
    """Return the files that configure a container as *node*. *ndb* selects NDB Cluster instead of Galera."""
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
    """Return the fencing gateway's files: its program and the shared secret for signing requests."""
    return (
        File(GATEWAY_PROGRAM, program),
        File(GATEWAY_SECRET, secrets.fencing_secret.encode(), mode=0o400),
    )


def corosync_conf(layout: Layout) -> str:
    """Render corosync.conf with encrypted knet transport and votequorum."""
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
    """Return HAProxy's tcp-check for Galera: login packet, query packet, and a hex regex for a healthy reply.

    A login alone is not enough, because a joining or non-Primary node accepts it too. The check user has no password
    and no privileges, so the login packet is constant.
    """
    return _status_check("wsrep_local_state", GALERA_SERVING)


def ndb_check() -> tuple[bytes, bytes, str]:
    """Like :func:`galera_check`, for an NDB SQL node, which accepts logins even when no data node is ready."""
    return _status_check("Ndb_number_of_ready_data_nodes", tuple(b"123456789"[i : i + 1] for i in range(9)), SHA2)


def _status_check(variable: str, healthy_values: tuple[bytes, ...], plugin: str = "") -> tuple[bytes, bytes, str]:
    # CLIENT_LONG_PASSWORD, CLIENT_PROTOCOL_41, CLIENT_SECURE_CONNECTION and optionally CLIENT_PLUGIN_AUTH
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
    query = f"\x03SHOW STATUS LIKE '{variable}'".encode()
    name = variable.encode()
    states = "|".join(state.hex() for state in healthy_values)
    # HAProxy converts the response to upper-case hex before matching.
    row = (bytes([len(name)]) + name + bytes([1])).hex().upper() + f"({states})"
    return _packet(login, 1), _packet(query, 0), row


def haproxy_cfg(layout: Layout, *, ndb: bool = False) -> str:
    """Render the configuration of the HAProxy on each node's loopback address, which connects the services.

    All nodes send their queries to the same database server, to avoid write conflicts. Keystone and nova-api are
    load-balanced.
    """
    login, query, row = ndb_check() if ndb else galera_check()
    database, auth_plugin = ("ndb-sql", SHA2) if ndb else ("galera", "mysql_native_password")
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
    # Tolerate slow checks on a busy host (fall 3), but mark a server down at once when it refuses a connection.
    default-server inter 1s fastinter 500ms downinter 1s fall 3 rise 1 observe layer4 error-limit 1 on-error mark-down

listen {database}
    bind 127.0.0.1:{DATABASE_PORT}
    mode tcp
    # With one active server, HAProxy waits this long (at most 1 s) before redispatching to a backup.
    timeout connect 300ms
    option clitcpka
    option srvtcpka
    # Keepalives drop connections to a powered-off node after about 3 s. Connections to a node that is only marked down
    # close by themselves. shutdown-sessions would also kill sessions that are being redispatched.
    srvtcpka-idle 2s
    srvtcpka-intvl 1s
    srvtcpka-cnt 2
    option tcp-check
    tcp-check connect
    tcp-check expect string {auth_plugin}
    tcp-check send-binary {login.hex()}
    tcp-check expect binary 0700000200
    tcp-check send-binary {query.hex()}
    # Without min-recv, a reply with an unhealthy state only fails the check after the 3 s timeout.
    tcp-check expect min-recv 0 rbinary {row}
    tcp-check send-binary {_packet(bytes([1]), 0).hex()}
{databases}

{_http_proxy("keystone", KEYSTONE_PORT, 5000, "/v3", layout)}
{_http_proxy("nova-api", NOVA_PORT, 8774, "/", layout)}"""


def _http_proxy(name: str, port: int, backend: int, check_path: str, layout: Layout) -> str:
    servers = "\n".join(f"    server {node.name} {node.address}:{backend} check" for node in layout.nodes)
    return f"""\
listen {name}
    bind 127.0.0.1:{port}
    mode http
    balance roundrobin
    retry-on conn-failure empty-response
    option httpchk GET {check_path}
    http-check expect rstatus ^[23]
    timeout client 60s
    timeout server 60s
    timeout http-keep-alive 1s
    default-server inter 2s fastinter 500ms downinter 1s fall 3 rise 1
{servers}
"""


def mariadb_members(layout: Layout) -> str:
    """Render Galera's cluster address and SST donors. The first node, which gets all queries, is the last choice.

    An agent's command line overrides this address. Not every agent passes one on every call, and without an address the
    server cannot even recover its position.
    """
    donors = "".join(f"{node.name}," for node in reversed(layout.nodes[1:]))
    members = ",".join(node.address for node in layout.nodes)
    return f"[mysqld]\nwsrep_sst_donor = {donors}\nwsrep_cluster_address = gcomm://{members}\n"


def rabbitmq_env(node: Node) -> str:
    """Render rabbitmq-env.conf. Scheduler busy-waiting is disabled because a lab has few CPUs."""
    return (
        f"NODENAME=rabbit@{node.name}\n"
        "CONF_ENV_FILE=/etc/rabbitmq/rabbitmq-env.conf\n"
        'SERVER_ADDITIONAL_ERL_ARGS="+S 2:2 +sbwt none +sbwtdcpu none +sbwtdio none"\n'
        'CTL_ERL_ARGS="+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none"\n'
    )


def rabbitmq_conf() -> str:
    """Render rabbitmq.conf with pause_minority and limits that suit a lab.

    The default backlog of 128 is too small when many clients reconnect at once. The memory watermark must allow for
    them too, because an alarm blocks publishers on all nodes. The quorum queue WAL is limited because its default of
    512 MB is a large part of a lab's disk.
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
    """Render keystone.conf with shared Fernet keys and few database retries, so that outages are reported quickly."""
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
# An in-process cache replaces the memcached of a real deployment, so there is one service fewer that can fail.
enabled = true
backend = dogpile.cache.memory
expiration_time = 30

[oslo_policy]
policy_dirs = /etc/keystone/policy.d
"""


def nova_conf(layout: Layout, secrets: Secrets, node: Node, *, ndb: bool = False) -> str:
    """Render nova.conf for the API only. Key pairs and flavors need no compute node."""
    brokers = ",".join(f"{AMQP_USER}:{secrets.amqp_password}@{peer.address}:5672" for peer in layout.nodes)
    return f"""\
[DEFAULT]
my_ip = {node.address}
log_dir = /var/log/nova
log_file = nova-api.log
state_path = /var/lib/nova
enabled_apis = osapi_compute
transport_url = rabbit://{brokers}/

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
    """Render Horizon's setting overrides. Sessions are signed cookies, so they are valid on every node."""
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
