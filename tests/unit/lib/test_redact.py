"""Secret detection, and its use for exit reasons and agent logs."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.agents.openstack.db_check import database_problem
from quorate.agents.registry import BY_NAME
from quorate.lib.ocf.dispatch import call, context_from
from quorate.lib.ocf.params import Params
from quorate.lib.ocf.supervised import LOG_DIR
from quorate.lib.redact import REDACTED, find_secrets, redact
from tests.support.fake_host import FakeHost

CONFIG = "/etc/keystone/keystone.conf"


@pytest.mark.parametrize(
    "text",
    [
        "--password XYZ",
        "--password\t-XYZ",
        "--password='a XYZ' --port=1",
        "--password='a XYZ",
        r"--password=a\ XYZ",
        "--password=a,XYZ;XYZ)XYZ'XYZ",
        "'--password=a XYZ'",
        "['mysql', '--password', 'a XYZ']",
        "-pXYZ",
        "password= XYZ",
        "password:XYZ",
        "ArgumentError: Could not parse SQLAlchemy URL from string 'mysql+pymysql//keystone:XYZ@db/keystone'",
        "mariadbd: unknown variable 'wsrep_sst_auht=sst:XYZ'",
        "oslo_config.cfg.ParseError: at /etc/nova/nova.conf:12, No ':' or '=' found in assignment: 'a XYZ'",
        "  auth_pass XYZ",
        "hmac_keys = XYZ,XYZ",
        "u:a@XYZ@tcp(h:3306)/db",
        "-p'a XYZ'",
        "mysql -p/XYZ",
        "--wsrep_sst_auth=sst:XYZ",
        "--loose-wsrep-sst-auth sst:'a XYZ'",
        "--wsrep_provider_options=a=1;socket.ssl_password=XYZ",
        "-setcookie XYZ",
        "--env=RABBITMQ_ERLANG_COOKIE=XYZ",
        "MYSQL_PWD=XYZ",
        "-Djavax.net.ssl.keyStorePassword=XYZ",
        "admin_password = a XYZ",
        '{"password":"a\\" XYZ"}',
        '{default_pass,<<"a XYZ">>}',
        "Authorization: Bearer XYZ",
        "rabbit://a:XYZ@n1:5672,a:XYZ@n2:5672/",
        "mysql://me@example:123/XYZ@h/d",
        "https://h/hook?a=1&token=XYZ",
        "create user a identified by 'a'' XYZ'",
        "ipmitool -H h -P XYZ power off",
        "curl -u me:XYZ http://h",
    ],
)
def test_secret_is_redacted(text: str) -> None:
    assert "XYZ" not in redact(text)
    assert not any("XYZ" in label for label, _ in find_secrets(text))


@pytest.mark.parametrize(
    "text",
    [
        "--wsrep_sst_auth=mysql: --port=3306 --plugin-dir=/x",
        "--password-file=/x --default-password-lifetime=0 --mysql-native-password=ON",
        "-db -p /run/haproxy.pid -p8080:80 -proto_dist inet_tls",
        "auth=md5 token=3000",
        "password= user=nova --password= --port 1",
        "Access denied (using password:YES)",
        "/etc/passwd:12: the password is wrong",
        "Truncating auth_pass to 8 characters",
        "identity:validate_token failed in token:issue/2",
        "foreign_keys = 3",
        "root@tcp(h:3306)/db",
        "http://n1:5000/v3 failed on rabbit@n1",
        "/var/lib/rabbitmq/.erlang.cookie: permission denied",
    ],
)
def test_harmless_text_is_unchanged(text: str) -> None:
    assert redact(text) == text


@given(st.text(st.characters(min_codepoint=32, max_codepoint=255)))
def test_url_password_may_contain_any_character(password: str) -> None:
    assert redact(f"mysql://u:x{password}@h/d").startswith(f"mysql://u:{REDACTED}")
    assert "XYZ" not in redact(f"mysql://u:x{password}XYZ@h/d")


def host_with_password(password: str) -> FakeHost:
    host = FakeHost()
    host.files.put(CONFIG, f"[database]\nconnection = mysql://u:{password}@127.0.0.1/d\n", 0o640)
    return host


@pytest.mark.parametrize("password", ["a@XYZ", "a@XYZ/XYZ", "a@XYZ:1/XYZ?XYZ"])
def test_unescaped_at_sign_is_reported_without_the_password(password: str) -> None:
    problem = database_problem(host_with_password(password), CONFIG, ("database",), 1, deep=True)
    assert "%40" in problem
    assert "XYZ" not in problem


@pytest.mark.parametrize("line", ["Can't connect to MySQL server on 'XYZ@127.0.0.1'", f"amqp://u:{'XYZ' * 99}@h"])
def test_quoted_service_log_is_redacted(line: str) -> None:
    host = host_with_password("a@XYZ")
    keystone = BY_NAME["keystone"]
    agent = keystone(context_from(keystone, "start", {}, host), Params(keystone.parameters, {}))
    host.files.put(f"{LOG_DIR}/{agent.context.instance}.out", line)
    assert REDACTED in agent.log_excerpt()
    assert "XYZ" not in agent.log_excerpt()


def test_exit_reason_and_log_are_redacted(tmp_path: Path) -> None:
    log = tmp_path / "log"
    log.touch()
    environ = {"OCF_RESKEY_port": "--password=XYZ", "HA_logfile": str(log)}
    _, reason = call(BY_NAME["keystone"], "validate-all", environ, FakeHost())
    for text in (reason, log.read_text()):
        assert REDACTED in text
        assert "XYZ" not in text


@pytest.mark.parametrize("name", ["password_hash_rounds", "password_expires_days", "unique_last_password_count"])
def test_keystones_settings_about_passwords_are_not_secrets(name: str) -> None:
    assert redact(f"{name} = 12") == f"{name} = 12"
