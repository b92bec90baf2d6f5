"""Certificates, and the files that the key ``tls`` affects. tests/lab/test_*tls*.py give them to the real services."""

from __future__ import annotations

import re
import subprocess
from datetime import timedelta
from pathlib import Path

import pytest
import yaml

from quorate.admin.workstation.nodeconfig import certificates
from quorate.admin.workstation.nodeconfig.certificates import Authority
from quorate.admin.workstation.nodeconfig.database import ACCOUNTS, GALERA_OPTIONS
from quorate.admin.workstation.nodeconfig.render import HYPERVISORS, render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.cib.topology.model import TlsMode
from quorate.cib.topology.reader import parse_topology
from quorate.cib.topology.tls import CA_FILE
from quorate.lib.errors import Problem
from tests.support.rendered_files import HAPROXY, NOVA, files, rendered

HAND_WRITTEN = Path(__file__).with_name("hand-written-tls.yaml").read_text()
ONE_NODE = "nodes: [{name: a, address: 192.0.2.1}]\nfencing: none\nservices: {galera: {}}\n"


def issued(*, mutual: bool = True, names: tuple[str, ...] = ()) -> dict[str, bytes]:
    secrets = Secrets({})
    Authority(secrets, "galera-tls", mutual=mutual).identity("a", names)
    return secrets.generated


def galera_files(secrets: dict[str, bytes]) -> dict[str, bytes]:
    return {
        Path(each.path).name: each.content for each in render(parse_topology(ONE_NODE), Secrets(secrets)).files["a"]
    }


def openssl(directory: Path, *commands: str) -> None:
    for command in commands:
        subprocess.run(["openssl", *command.split()], cwd=directory, check=True, capture_output=True)


def test_galera_uses_tls_only_for_sst_and_the_nodes_address_by_default() -> None:
    options = files("a", config="{galera: {wsrep_provider_options: 'gcache.size = 1G;'}}")[GALERA_OPTIONS]
    assert re.search(r'listen_addr=tcp://192.0.2.1:4567;evs.join_retrans_period=PT0.25S;gcache.size=1G"\n', options)
    assert {"bind-address = 192.0.2.1", "sockopt = bind=192.0.2.1", "ssl-mode = VERIFY_CA"} <= {*options.splitlines()}
    assert not any("tls" in each for each in rendered().warnings)


def test_a_member_that_fails_a_ddl_statement_leaves_by_default() -> None:
    assert "wsrep_ignore_apply_errors = 0" in files("a")[GALERA_OPTIONS].splitlines()


@pytest.mark.parametrize("mode", TlsMode)
def test_the_bug_is_named_exactly_when_galeras_own_tls_is_on(mode: str) -> None:
    has_tls = "socket.ssl_cert" in files("a", tls=mode)[GALERA_OPTIONS]
    assert has_tls == (mode == "all")
    assert any("has a bug" in each for each in rendered(tls=mode).warnings) == has_tls


@pytest.mark.parametrize("mode", ["sst", "none"])
def test_open_cluster_causes_a_warning(mode: str) -> None:
    unfiltered = rendered(tls=mode, services="{galera: {parameters: {packet_filter: no}}}")
    assert any("anyone who can reach" in each for each in unfiltered.warnings)
    assert not any("anyone who can reach" in each for each in rendered(tls=mode).warnings)


def test_operators_certificates_with_an_intermediate_ca_need_no_ca_key(tmp_path: Path) -> None:
    new = "req -x509 -newkey rsa:2048 -nodes -days 9"
    openssl(
        tmp_path,
        f"{new} -subj /CN=root -keyout root.key -out ca.pem",
        f"{new} -subj /CN=middle -keyout middle.key -out middle.pem -CA ca.pem -CAkey root.key",
        f"{new} -subj /CN=a -keyout a.key -out a.pem -CA middle.pem -CAkey middle.key",
    )
    pem = {path.name: path.read_bytes() for path in tmp_path.iterdir()}
    supplied = {"galera-tls/ca.pem": pem["ca.pem"], "galera-tls/a.key": pem["a.key"]}
    installed = galera_files(supplied | {"galera-tls/a.crt": pem["a.pem"] + pem["middle.pem"] + pem["a.key"]})
    # The certificate's file is readable by everyone.
    assert installed["galera.crt"] == pem["a.pem"] + pem["middle.pem"]
    with pytest.raises(Problem, match=r"a\.crt does not lead to a root"):
        galera_files(supplied | {"galera-tls/a.crt": pem["a.pem"]})

    (tmp_path / "new.pem").write_bytes(
        galera_files({"galera-tls/ca.pem": pem["ca.pem"], "galera-tls/ca-key.pem": pem["root.key"]})["galera.crt"]
    )
    openssl(tmp_path, "verify -CAfile ca.pem -purpose sslclient new.pem")


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"a.key": "other"}, "a.crt does not belong to a.key"),
        ({"a.key": "other", "a.crt": "other"}, "a.crt does not lead to a root"),
        ({"a.key": "garbage"}, "a.key is not an unencrypted"),
        ({"a.crt": "garbage"}, "a.crt is not a certificate"),
        ({"a.key": None}, "a.key is missing"),
        ({"ca.pem": None}, "ca.pem is missing"),
        ({"a.crt": None, "ca-key.pem": None}, "a.crt is missing"),
        ({"a.crt": None, "ca-key.pem": "other"}, "ca-key.pem belongs to no certificate"),
    ],
)
def test_unusable_file_is_named(changes: dict[str, str | None], message: str) -> None:
    secrets = issued()
    other = issued()
    for name, change in changes.items():
        del secrets[f"galera-tls/{name}"]
        if change:
            secrets[f"galera-tls/{name}"] = other[f"galera-tls/{name}"] if change == "other" else b"garbage"
    with pytest.raises(Problem, match=f"secrets/galera-tls/{message}"):
        galera_files(secrets)


def test_certificate_must_suit_its_purpose() -> None:
    with pytest.raises(Problem, match="clientAuth"):
        galera_files(issued(mutual=False))
    supplied = issued(names=("*.example.test", "fd00::1"))
    del supplied["galera-tls/ca-key.pem"]
    authority = Authority(Secrets(supplied), "galera-tls", mutual=False)
    authority.identity("a", ["A.example.test", "fd00:0::1"])
    with pytest.raises(Problem, match=r"names a.b.example.test, 192.0.2.1; replace it"):
        authority.identity("a", ["a.example.test", "a.b.example.test", "192.0.2.1"])


def test_expired_certificate_is_refused_until_it_is_deleted(monkeypatch: pytest.MonkeyPatch) -> None:
    secrets = issued()
    del secrets["galera-tls/a.crt"]
    store = Secrets(secrets)
    with monkeypatch.context() as patch:
        patch.setattr(certificates, "NODE_LIFETIME", timedelta(hours=-1))
        with pytest.raises(Problem, match="expired"):
            Authority(store, "galera-tls", mutual=True).identity("a", ())
    with pytest.raises(Problem, match=r"a\.crt expired on"):
        galera_files(secrets | store.generated)
    assert galera_files(secrets)["galera.key"] == secrets["galera-tls/a.key"]


@pytest.mark.parametrize("mode", TlsMode)
def test_hand_written_settings_get_one_error_that_names_them_all(mode: str) -> None:
    document = yaml.safe_load(re.sub(r"\bon:", "'on':", HAND_WRITTEN)) | {"tls": str(mode)}
    with pytest.raises(Problem, match=r"'tls: (services|all)'") as refused:
        render(parse_topology(yaml.safe_dump(document)), Secrets({}))
    for place in str(refused.value).partition(": ")[0].split(", "):
        *parents, name = place.split(".", 2 if place.startswith("config.rabbitmq") else -1)
        section = document
        for key in parents:
            section = section[key]
        del section[name]
    assert render(parse_topology(yaml.safe_dump(document)), Secrets({})).files


@pytest.mark.parametrize(
    "config",
    [
        "{galera: {loose-wsrep-provider-options: 'a=1; socket.ssl = no'}}",
        "{galera: {wsrep_provider_options: socket.dynamic=true}}",
        "{galera: {require-secure-transport: 'ON'}}",
        "{galera: {wsrep-sst-method: rsync}}",
        "{rabbitmq-env: {CTL_ERL_ARGS: -proto_dist inet_tls}}",
    ],
)
def test_setting_that_would_undo_or_break_tls_is_refused(config: str) -> None:
    with pytest.raises(Problem, match=r"^config\."):
        rendered(config=config)


@pytest.mark.parametrize("frontend", ["{kind: local}", "{kind: virtual-ip, addresses: {a: 192.0.2.9}, on: [db]}", ""])
def test_the_default_installs_every_file_that_it_names_and_leaves_no_plain_url(frontend: str) -> None:
    apis = ["keystone", "placement", "dashboard", "nova-metadata", "nova-novncproxy"]
    apis += [f"{project}-api" for project in ("nova", "neutron", "cinder", "heat")]
    services = {name: {"on": ["api"]} for name in apis} | {name: {"on": ["db"]} for name in ("galera", "rabbitmq")}
    services |= {"nova-conductor": {}, "neutron-rpc-server": {}}
    result = rendered(services=yaml.safe_dump(services, default_flow_style=True, width=9999), frontend=frontend)
    for own in result.files.values():
        text = "\n".join(each.content.decode(errors="replace") for each in own)
        assert set(re.findall(r"/etc/[\w/]*(?:quorate-)?tls/[\w.-]+", text)) <= {each.path for each in own}
        assert set(re.findall(r"http://([\w.]+)", text)) <= {"127.0.0.1"}
        assert all("ssl_ca=" in url for url in re.findall(r"mysql\+pymysql://.*", text))
        assert all(each.mode & 0o007 == 0 for each in own if b"PRIVATE KEY" in each.content)
    assert not any(b"PRIVATE KEY" in each.content for each in result.files[HYPERVISORS])


def test_the_default_changes_both_ends_of_each_connection() -> None:
    database = files("a")
    api = files("c")
    assert "ALTER USER 'nova'@'%' REQUIRE SSL" in database[ACCOUNTS]
    assert re.findall(r"listeners.tcp.* = (.*)", database["/etc/rabbitmq/conf.d/60-quorate.conf"]) == ["127.0.0.1:5672"]
    assert "server a 192.0.2.1:5671 " in api[HAPROXY]
    assert "ssl_enforce_hostname_verification = true" in api[NOVA]
    assert "--https-socket 192.0.2.3:8774," in api["/etc/default/nova-api"]
    assert f"ssl verify required ca-file {CA_FILE}" in api[HAPROXY]


def test_what_stays_unprotected_causes_a_warning() -> None:
    own_server = "{glance-api: {parameters: {unit: apache2}}}"
    assert any("glance-api: its server" in each for each in rendered(tls="all", services=own_server).warnings)
    ndb = "{ndb-mgmd: {}, ndb-data: {}, ndb-sql: {}}"
    results = [rendered(tls=mode, services=ndb, config="{ndb-commits: replicated}") for mode in ("sst", "")]
    assert ["NDB" in str(result.warnings) for result in results] == [True, False]


def test_brokers_names_are_verified_only_if_clients_can_still_fail_over() -> None:
    def verifies(nodes: int, secrets: Secrets) -> tuple[bool, bool]:
        listed = ", ".join(f"{{name: n{number}, address: 192.0.2.{number}}}" for number in range(1, nodes + 1))
        text = f"nodes: [{listed}]\nfencing: none\ntls: all\nservices: {{rabbitmq: {{}}, nova-conductor: {{}}}}\n"
        result = render(parse_topology(text), secrets)
        enforced = any(b"ssl_enforce_hostname_verification = true" in file.content for file in result.files["n1"])
        return enforced, any("not their names" in warning for warning in result.warnings)

    secrets = Secrets({})
    assert verifies(3, secrets) == (True, False)
    # The existing certificates lack the addresses of the new brokers.
    assert verifies(5, Secrets(secrets.generated)) == (False, True)
