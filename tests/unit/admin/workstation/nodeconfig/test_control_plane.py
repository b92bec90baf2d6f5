"""The files and warnings for the services beyond Keystone, nova-api and Horizon."""

from __future__ import annotations

import re
from configparser import ConfigParser

import pytest

from quorate.admin.workstation.nodeconfig.render import HYPERVISORS, render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.cib.topology.reader import parse_topology
from quorate.cib.topology.tls import CA_FILE
from quorate.lib.errors import Problem

NODES = """
nodes: [{name: a, address: 192.0.2.1, roles: [api]}, {name: b, address: 192.0.2.2}]
fencing: none
"""
NOVA = """
services: {galera: {}, rabbitmq: {}, keystone: {}, placement: {}, nova-conductor: {}, nova-metadata: {}, glance-api: {},
  neutron-rpc-server: {}, heat-engine: {}, nova-novncproxy: {}}
resources: {memcached: {agent: "ocf:quorate:memcached", clone: {}}}
frontend: {kind: virtual-ip, addresses: {public: 203.0.113.10, internal: 192.0.2.10}, ports: {glance-api: 9292},
  certificate: /etc/cloud.pem, names: [cloud.example.org]}
"""
FILES = {
    host: {file.path: file.content.decode("latin-1") for file in files}
    for host, files in render(parse_topology(NODES + NOVA), Secrets({"metadata-proxy-secret": b"shared"})).files.items()
}
NOVA_CONF = "/etc/nova/nova.conf.d/60-quorate.conf"


def test_daemon_reads_its_fragment_last_and_answers_pings() -> None:
    assert "--config-dir=/etc/nova/nova.conf.d" in FILES["a"]["/etc/default/nova-conductor"]
    assert "rpc_ping_enabled = true" in FILES["a"][NOVA_CONF]


def test_standalone_api_leaves_the_front_end_addresses_to_haproxy() -> None:
    assert "bind_host = 192.0.2.2" in FILES["b"]["/etc/glance/glance-api.conf.d/60-quorate.conf"]


def test_glance_requires_a_token() -> None:
    assert "[paste_deploy]\nflavor = keystone\n" in FILES["a"]["/etc/glance/glance-api.conf.d/60-quorate.conf"]


def test_glances_tls_filter_leads_to_the_pipeline_with_keystone() -> None:
    options = sections_of(FILES["a"]["/etc/glance/glance-api.conf.d/60-quorate.conf"])
    pipeline = sections_of(FILES["a"][options["paste_deploy"]["config_file"]])["filter-app:glance-api-keystone"]
    assert pipeline["next"] == "config:/etc/glance/glance-api-paste.ini#glance-api-keystone"
    assert {pipeline["certificate"], pipeline["key"]} <= FILES["a"].keys()


def test_all_nodes_use_one_cache() -> None:
    for path in (NOVA_CONF, "/etc/keystone/keystone.conf.d/60-quorate.conf"):
        assert "= 192.0.2.1:11211,192.0.2.2:11211\n" in FILES["a"][path]


@pytest.mark.parametrize("resources", ["", 'resources: {memcached: {agent: "ocf:quorate:memcached", clone: {}}}'])
def test_an_api_remembers_a_token_for_only_30_seconds(resources: str) -> None:
    """Without memcached, keystonemiddleware has a cache in its own process."""
    topology = parse_topology(f"{NODES}services: {{keystone: {{}}, nova-api: {{}}}}\n{resources}")
    (nova,) = (file for file in render(topology, Secrets({})).files["a"] if file.path == NOVA_CONF)
    assert sections_of(nova.content.decode())["keystone_authtoken"]["token_cache_time"] == "30"


def test_keystone_remembers_a_user_no_longer_than_its_other_entries() -> None:
    keystone = sections_of(FILES["a"]["/etc/keystone/keystone.conf.d/60-quorate.conf"])
    assert keystone["identity"]["cache_time"] == keystone["cache"]["expiration_time"] == "30"


def test_hypervisors_use_the_certificate_name_and_get_no_database_password() -> None:
    assert "auth_url = https://cloud.example.org:5001/v3" in FILES[HYPERVISORS][NOVA_CONF]
    assert not any("mysql" in text for text in FILES[HYPERVISORS].values())


def test_users_are_sent_to_the_front_end() -> None:
    assert "www_authenticate_uri = https://cloud.example.org:5001/v3" in FILES["a"][NOVA_CONF]
    assert "novncproxy_base_url = https://cloud.example.org:16080/vnc_lite.html" in FILES[HYPERVISORS][NOVA_CONF]


def test_all_heat_engines_share_a_generated_key() -> None:
    fragments = [FILES[node]["/etc/heat/heat.conf.d/60-quorate.conf"] for node in "ab"]
    (key,) = {text.partition("\nauth_encryption_key = ")[2].partition("\n")[0] for text in fragments}
    assert len(key) == 32


def test_heat_has_an_unscoped_trustee_login() -> None:
    trustee = FILES["a"]["/etc/heat/heat.conf.d/60-quorate.conf"].partition("[trustee]")[2].partition("\n[")[0]
    assert "username = heat" in trustee
    assert "project_name" not in trustee


@pytest.mark.parametrize(
    ("frontend", "named"),
    [
        ("kind: virtual-ip, addresses: {a: 192.0.2.255/24}", "broadcast address"),
        ("kind: round-robin, addresses: {a: 192.0.2.9}, haproxy: false, serves: [cinder-volume]", "only one node"),
        (
            "kind: local, dns: {server: 192.0.2.53, zone: cloud.org, aliases: {id.cloud.com: keystone}}",
            "not in the zone",
        ),
    ],
)
def test_front_end_that_cannot_work_is_refused(frontend: str, named: str) -> None:
    with pytest.raises(Problem, match=named):
        parse_topology(f"{NODES}services: {{keystone: {{}}, cinder-volume: {{}}}}\nfrontend: {{{frontend}}}")


def test_metadata_api_is_private() -> None:
    proxy = FILES["a"]["/etc/haproxy/haproxy.cfg"]
    assert "192.0.2.10:18775" in proxy
    assert "203.0.113.10:18775" not in proxy
    for text in (FILES["a"][NOVA_CONF], FILES[HYPERVISORS]["/etc/neutron/agent.conf.d/60-quorate.conf"]):
        assert "metadata_proxy_shared_secret = shared" in text


@pytest.mark.parametrize(
    ("text", "named"),
    [
        ("services: {galera: {}, heat-engine: {}}", "lacks a broker"),
        ("services: {galera: {}, rabbitmq: {}, nova-scheduler: {}}", "lacks placement"),
        ("services: {placement: {}}", "lacks a database and Keystone"),
        (
            "services: {galera: {}, keystone: {}}\n"
            "frontend: {kind: virtual-ip, on: [api], addresses: {public: 10.0.0.1}}",
            "database is offered on the public address",
        ),
    ],
)
def test_warning(text: str, named: str) -> None:
    assert named in "".join(render(parse_topology(NODES + text), Secrets({})).warnings)


def test_neutron_has_its_login_for_nova_without_nova_api() -> None:
    assert "[nova]\nauth_url = " in FILES["a"]["/etc/neutron/neutron.conf.d/60-quorate.conf"]


def test_a_forgotten_alias_is_reported() -> None:
    text = """
services: {galera: {}, keystone: {}, placement: {}}
frontend: {kind: local, dns: {server: 192.0.2.53, zone: cloud.test, aliases: {identity: keystone}}}
"""
    warnings = render(parse_topology(NODES + text), Secrets({})).warnings
    assert [line.partition(":")[0] for line in warnings if "public endpoint" in line] == ["services.placement"]


def sections_of(text: str) -> ConfigParser:
    parser = ConfigParser(interpolation=None, default_section="")
    parser.read_string(text)
    return parser


def test_nova_and_cinder_log_in_to_each_other_and_send_service_tokens() -> None:
    text = NOVA.replace("placement: {}", "cinder-api: {}").replace("certificate: /etc/cloud.pem, ", "")
    rendered = render(parse_topology(NODES + text), Secrets({})).files
    contents = {(host, file.path): file.content for host, files in rendered.items() for file in files}
    cinder = sections_of(contents["a", "/etc/cinder/cinder.conf.d/60-quorate.conf"].decode())
    assert cinder["nova"]["username"] == cinder["service_user"]["username"] == "cinder"
    assert cinder["DEFAULT"]["glance_ca_certificates_file"] == CA_FILE
    assert cinder["keystone_authtoken"].getboolean("service_token_roles_required")
    for host, url in (("a", "http://127.0.0.1:18776/v3"), (HYPERVISORS, "https://192.0.2.10:18776/v3")):
        nova = sections_of(contents[host, NOVA_CONF].decode())
        assert nova["service_user"].getboolean("send_service_user_token")
        assert nova["service_user"]["password"] == nova["cinder"]["password"]
        assert (nova["cinder"]["endpoint_template"], nova["cinder"]["cafile"]) == (url, CA_FILE)


def test_consoles_listen_where_the_proxy_connects() -> None:
    nova = sections_of(FILES[HYPERVISORS][NOVA_CONF])
    assert nova["vnc"]["server_listen"] == nova["vnc"]["server_proxyclient_address"] == "$my_ip"
    assert not nova["spice"].getboolean("enabled")


def test_nova_waits_for_neutron_longer_than_the_proxy_does() -> None:
    """Nova repeats a request after its own timeout, so a slow Neutron would create a port several times."""
    topology = parse_topology(NODES + NOVA.replace("placement: {}", "neutron-api: {}"))
    files = {file.path: file.content.decode("latin-1") for file in render(topology, Secrets({})).files["a"]}
    proxy = files["/etc/haproxy/haproxy.cfg"]
    waits = (max(map(int, re.findall(rf"timeout {phase} (\d+)s", proxy))) for phase in ("queue", "connect", "server"))
    assert sections_of(files[NOVA_CONF])["neutron"].getint("timeout") > sum(waits)


def test_a_network_does_not_depend_on_one_dhcp_agent() -> None:
    neutron = sections_of(FILES["a"]["/etc/neutron/neutron.conf.d/60-quorate.conf"])
    assert neutron["DEFAULT"].getint("dhcp_agents_per_network") == 2


def test_a_proxy_prefers_its_own_instance_of_a_service_without_tls() -> None:
    own_server = NOVA.replace("glance-api: {}", "glance-api: {parameters: {unit: apache2}}").replace("9292", "19292")
    topology = parse_topology(NODES + own_server)
    files = render(topology, Secrets({})).files["b"]
    (proxy,) = (file.content.decode() for file in files if file.path == "/etc/haproxy/haproxy.cfg")
    assert "use-server b if { srv_uweight(glance-api/b) gt 0 }" in proxy
    assert "srv_uweight(keystone/" not in proxy


def test_hypervisors_have_no_password_of_a_controller() -> None:
    secrets = Secrets({})
    files = render(parse_topology(NODES + NOVA), secrets).files[HYPERVISORS]
    held = {name for name, value in secrets.values.items() if any(value in file.content for file in files)}
    passwords = {name for name in held if name.endswith("-password")}
    assert passwords == {"hypervisor-amqp-password", "hypervisor-service-password"}
