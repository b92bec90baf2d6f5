"""A text that a file cannot hold is refused with its place, and a parameter reaches the files that depend on it."""

from __future__ import annotations

import json
import re

import pytest

from quorate.admin.workstation.nodeconfig.database import GALERA_OPTIONS
from quorate.admin.workstation.nodeconfig.installer import install_script
from quorate.admin.workstation.nodeconfig.quoting import Unquotable
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.agents.registry import load
from quorate.lib.errors import Problem
from tests.support.rendered_files import HAPROXY, NOVA, files, rendered

KEYSTONE = "/etc/keystone/keystone.conf.d/60-quorate.conf"
SERVICES = "{galera: {}, rabbitmq: {}, keystone: {}, glance-api: {}, nova-api: {}}"
CACHE = "{cache: {agent: 'ocf:quorate:memcached', clone: {}, parameters: %s}}"
HOSTILE = "/x/$(touch ran) #'\"{*\\$y"


def nested(place: str, value: str) -> dict[str, str]:
    """Return the section of a topology that has *value* at the dotted *place*."""
    section, *keys = place.split(".")
    content: object = value
    for key in reversed(keys):
        content = {key: content}
    assert isinstance(content, dict)
    return {section: json.dumps(content | {"kind": "local"} if section == "frontend" else content)}


@pytest.mark.parametrize(
    ("place", "value"),
    [
        ("services.keystone.parameters.config", "/etc/keystone/$(touch ran).conf"),
        ("services.nova-conductor.parameters.config", "/etc/nova/`id`.conf"),
        ("services.nova-conductor.parameters.config", "/etc/nova/two words.conf"),
        ("services.nova-conductor.parameters.config", "/etc/nova/%n.conf"),
        ("services.nova-api.parameters.user", "nova%i"),
        ("services.keystone.parameters.host_header", "%[src]"),
        ("services.keystone.parameters.probe_path", "/a b"),
        ("services.keystone.parameters.ca_file", "/etc/a\\$b"),
        ("services.galera.parameters.user", "a:b"),
        ("services.galera.parameters.log", "/../../etc/new/error.log"),
        ("services.rabbitmq.parameters.vhosts", "a#b"),
        ("frontend.haproxy.parameters.socket", "/run/$HOME.sock"),
        ("frontend.haproxy.parameters.socket", "/run/a,/run/b"),
        ("frontend.haproxy.parameters.socket", "0.0.0.0:9999"),
        ("frontend.haproxy.parameters.socket", "/run/" + "a" * 100),
        ("config.memcached.threads", "4;touch ran"),
        ("config.corosync.cluster_name", "a}"),
        ("config.rabbitmq.cluster_name", "$(HOME)"),
        ("config.haproxy.listen", "other"),
        ("config.galera.init_connect", "a" * 5000),
        ("config.galera.wsrep_sst_receive_address", "$(touch ran):4444"),
        ("config.openstack.nova.DEFAULT.instance_name_template", "made$up"),
        ("config.openstack.keystone.fernet_tokens.key_repository", "$state_path/fernet-keys"),
        # These would reach only the CIB, or only a file.
        ("services.keystone.parameters.config", "/etc/keystone/other.conf"),
        ("frontend.haproxy.parameters.config", "/etc/haproxy/other.cfg"),
        ("config.galera.port", "3310"),
        ("config.galera.loose-log-error", "/var/log/other.log"),
        ("config.galera.datadir", "/srv/db"),
        ("config.rabbitmq-env.RABBITMQ_DIST_PORT", "25000"),
        ("config.openstack.glance.DEFAULT.bind_port", "9393"),
    ],
    ids=lambda text: text[:50],
)
def test_the_refusal_names_the_place(place: str, value: str) -> None:
    with pytest.raises(Problem, match=rf"^(topology:\d+: )?{re.escape(place)}: "):
        rendered(**{"services": SERVICES} | nested(place, value))


@pytest.mark.parametrize(
    "config", ["{rabbitmq: {cluster_name: 'a#b'}}", "{galera: {port: 1}}", "{haproxy: {peers: a}}"]
)
def test_the_refusal_of_a_setting_names_the_file_and_the_line(config: str) -> None:
    with pytest.raises(Problem, match=r"^topology:\d+: config\."):
        rendered(config=config)


@pytest.mark.parametrize("service", ["galera", "ndb-sql", "rabbitmq", "nova-api", "nova-conductor", "dashboard"])
def test_no_parameter_is_refused_only_by_a_template_which_cannot_name_the_place(service: str) -> None:
    others = {"ndb-mgmd": {}, "ndb-data": {}} if service == "ndb-sql" else {}
    refusals = []
    for parameter in load(service).parameters:
        services = json.dumps(others | {service: {"parameters": {parameter.name: HOSTILE}}})
        try:
            rendered(services=services, config="{ndb-commits: replicated}")
        except Problem as problem:
            refusals.append(problem)
    assert refusals
    assert [problem for problem in refusals if isinstance(problem, Unquotable)] == []


def test_a_path_does_not_become_a_command_of_sed_in_the_installer() -> None:
    node = rendered(**nested("services.galera.parameters.readiness_file", "/etc/a|b|e;#.pem")).files["a"]
    with pytest.raises(Problem, match=re.escape("/etc/a|b|e;#.pem")):
        install_script("a", node)


def test_haproxy_offers_the_agents_socket_and_that_of_deploy() -> None:
    proxy = files("a", **nested("frontend.haproxy.parameters.socket", "/run/haproxy/other.sock"))[HAPROXY]
    assert re.findall(r"stats socket (\S+)", proxy) == ["/run/haproxy/admin.sock", "/run/haproxy/other.sock"]
    assert files("a")[HAPROXY].count("stats socket") == 1


@pytest.mark.parametrize(
    "sections",
    [
        {"resources": CACHE % "{port: 11311}"},
        {"resources": "{cache: {agent: 'systemd:memcached', clone: {}}}", "config": "{memcached: {port: 11311}}"},
    ],
)
def test_the_port_of_memcached_reaches_the_server_and_its_clients(sections: dict[str, str]) -> None:
    node = files("a", services=SERVICES, **sections)
    assert "--port=11311\n" in node["/etc/memcached.conf"]
    assert "192.0.2.1:11311," in node[KEYSTONE]
    assert "192.0.2.1:11311," in node[NOVA]


def test_memcached_and_its_agent_cannot_disagree() -> None:
    with pytest.raises(Problem, match=r"^topology:\d+: config\.memcached\.port: .*resources\.cache\.parameters\.port"):
        rendered(resources=CACHE % "{}", config="{memcached: {port: 11311}}")
    with pytest.raises(Problem, match=r"^resources\.cache\.parameters\.config: "):
        rendered(resources=CACHE % "{config: /etc/other.conf}")


def test_a_setting_may_repeat_its_parameter() -> None:
    node = files("a", services="{galera: {parameters: {datadir: /srv/db}}}", config="{galera: {datadir: /srv/db/}}")
    assert "datadir = /srv/db/\n" in "".join(node.values())


def test_another_file_is_accepted_with_a_server_that_reads_it() -> None:
    services = "{keystone: {parameters: {config: /srv/k.conf, ini: /srv/k.ini}}}"
    assert "/srv/k.conf.d/60-quorate.conf" in files("a", services=services)


def test_oslo_config_substitutes_nothing_in_the_path_of_a_ca() -> None:
    services = "{keystone: {parameters: {unit: own, ca_file: /etc/$ca.pem}}, nova-api: {}}"
    assert "cafile = /etc/$$ca.pem\n" in files("a", services=services, frontend="")[NOVA]


def galera_lines(settings: str, option: str) -> list[str]:
    text = files("a", services=SERVICES, config=f"{{galera: {{{settings}}}}}")[GALERA_OPTIONS]
    return [line for line in text.splitlines() if line.removeprefix("loose_").startswith(option)]


@pytest.mark.parametrize("name", ["init_connect", "init-connect", "loose-init-connect"])
def test_init_connect_keeps_causal_reads(name: str) -> None:
    expected = 'init_connect = "SET SESSION wsrep_sync_wait = 1; SET NAMES utf8mb4"'
    assert galera_lines(f"{name}: SET NAMES utf8mb4;", "init_connect") == [expected]


@pytest.mark.parametrize("name", ["wsrep_sync_wait", "loose-wsrep-sync-wait"])
def test_wsrep_sync_wait_replaces_causal_reads(name: str) -> None:
    assert galera_lines(f"{name}: 0, init_connect: DO 1", "init_connect") == ["init_connect = DO 1"]


def test_plugin_load_keeps_the_plugin_for_locks() -> None:
    assert galera_lines("plugin-load: server_audit", "plugin_load")[-1] == "plugin_load_add = metadata_lock_info"


def test_another_cache_proxy_keeps_keystones_encryption() -> None:
    config = "{openstack: {keystone: {cache: {proxies: my.Proxy}}}}"
    node = files("a", services=SERVICES, resources=CACHE % "{}", config=config)
    assert re.search(r"proxies = \S+\.Encrypted,my\.Proxy\n", node[KEYSTONE])


def test_the_hypervisors_policy_follows_policy_dirs() -> None:
    services = "{keystone: {}, neutron-api: {}, nova-conductor: {}}"
    place = "config.openstack.neutron.oslo_policy.policy_dirs"
    assert "/etc/neutron/own.d/60-quorate.yaml" in files("a", services=services, **nested(place, "own.d"))
    with pytest.raises(Problem, match=place):
        rendered(services=services, **nested(place, "$state_path/own.d"))


def test_an_empty_setting_clears_a_default() -> None:
    node = files("a", services=SERVICES, config="{galera: {sql_mode: ''}, openstack: {nova: {DEFAULT: {a: ''}}}}")
    assert "\na = \n" in node[NOVA]
    assert "\nsql_mode = \n" in node[GALERA_OPTIONS]


@pytest.mark.parametrize(
    ("text", "expected"),
    [('"two words"', "'two words'"), ("a 'b #c' d", "a 'b #c' d"), ('a ""', "a ''"), ('"a b', "'\"a' b")],
)
def test_quotes_make_one_argument_for_haproxy(text: str, expected: str) -> None:
    assert f"    log-tag {expected}\n" in files("a", **nested("config.haproxy.log-tag", text))[HAPROXY]


def test_the_odd_character_in_the_path_of_a_certificate_is_named() -> None:
    with pytest.raises(Problem, match=r"frontend\.certificate: contains ' '"):
        rendered(frontend="{kind: virtual-ip, addresses: {public: 192.0.2.10/24}, certificate: /etc/a b.pem}")


def test_a_password_file_may_come_from_a_windows_editor() -> None:
    assert Secrets({"p": "\ufeffsesame\r\n".encode()}).password("p") == "sesame"
    with pytest.raises(Problem, match="saved as UTF-8"):
        Secrets({"p": "sesame".encode("utf-16")}).password("p")
