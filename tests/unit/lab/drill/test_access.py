"""The drill reads clouds.yaml and secure.yaml with openstacksdk."""

from __future__ import annotations

from pathlib import Path

import pytest
from openstack.config import loader

from quorate.lab.cluster.clients import KeystoneLogin
from quorate.lab.drill.access import Cloud, read_cloud
from quorate.lib.errors import Problem

URL = "auth_url: 'https://cloud.test/identity/'"
WITHOUT_PASSWORD = f"auth: {{{URL}, username: me, project_name: p}}"
AUTH = f"auth: {{{URL}, username: me, password: sesame, project_name: p}}"


@pytest.fixture
def path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The place for a clouds.yaml. The developer's own secure.yaml is out of reach."""
    monkeypatch.setattr(loader, "SECURE_FILES", [str(tmp_path / "searched.yaml")])
    monkeypatch.delenv("OS_CLIENT_SECURE_FILE", raising=False)
    monkeypatch.setenv("HOME", "/home/me")
    return tmp_path / "clouds.yaml"


def read(path: Path, entry: str) -> Cloud:
    path.write_text(f"clouds: {{a: {{{entry}}}}}")
    return read_cloud(path, None)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("", ("public", "", "")),
        ("endpoint_type: internal, regions: [Two], cacert: ~/ca.pem", ("internal", "Two", "/home/me/ca.pem")),
        ("interface: internalURL, region-name: One", ("internal", "One", "")),
        ("compute_interface: [admin, public], compute_region_name: Two", ("admin", "Two", "")),
        ("regions: [{name: Two, values: {cacert: '/{region_name}.pem'}}]", ("public", "Two", "/Two.pem")),
    ],
)
def test_options_mean_what_they_mean_to_openstacksdk(path: Path, options: str, expected: tuple[str, ...]) -> None:
    cloud = read(path, f"{AUTH}, {options}")
    assert (cloud.interface, cloud.region, cloud.ca_file) == expected


def test_the_login_and_the_urls(path: Path) -> None:
    auth = f"auth: {{{URL}, username: me, password: 123, domain_name: corp, tenant_id: p}}"
    login = KeystoneLogin({"name": "me", "domain": {"name": "corp"}}, "123", {"id": "p"})
    urls = {"identity": "https://cloud.test/identity/v3", "compute": "http://n", "block-storage": "http://c"}
    overrides = "compute_endpoint: 'http://n', block_storage_endpoint_override: 'http://c'"
    assert read(path, f"{auth}, {overrides}") == Cloud(login, urls)


@pytest.mark.parametrize("name", ["secure.yaml", "searched.yaml", "named.yaml"])
def test_the_password_may_be_in_secure_yaml(path: Path, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OS_CLIENT_SECURE_FILE", str(path.with_name("named.yaml")))
    path.with_name(name).write_text("clouds: {a: {auth: {password: 'se{same'}}, unrelated: {}}")
    assert read(path, WITHOUT_PASSWORD).login.password == "se{same"


def test_the_named_file_wins_over_the_environment(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    other = path.with_name("other.yaml")
    other.write_text(f"clouds: {{a: {{{AUTH}, region_name: Other}}}}")
    monkeypatch.setenv("OS_CLIENT_CONFIG_FILE", str(other))
    assert read(path, AUTH).region == ""


@pytest.mark.parametrize(
    ("entry", "cause"),
    [
        (f"{AUTH}}}, b: {{", "--cloud: a, b"),
        (WITHOUT_PASSWORD, "'password' is missing"),
        ("auth: {password: sesame}", "auth_url"),
        ("auth: {password: *sesame}", r"clouds\.yaml:1: "),
        ("auth: sesame", "wrong type"),
        (f"auth: {{{URL}, pasword: sesame}}", "pasword"),
        (f"auth_type: token, auth: {{{URL}, token: sesame}}", "auth_type is token"),
        (f"{AUTH}, auth_type: pasword", "pasword"),
        (f"{AUTH}, regions: [{{values: {{password: sesame}}}}]", "region"),
        (f"{AUTH}, cacert: '{{sesame}}'", "brace"),
        (f"{AUTH}, verify: false", "verify"),
        (f"{AUTH}, cert: /me.pem", "client certificate"),
    ],
)
def test_a_refusal_names_the_file_and_the_cause_but_no_password(path: Path, entry: str, cause: str) -> None:
    with pytest.raises(Problem, match=cause) as raised:
        read(path, entry)
    assert str(raised.value).startswith(str(path))
    assert "sesame" not in str(raised.value)


@pytest.mark.parametrize("text", ["", "[a]", "clouds:", "clouds: [a]", "clouds: {a: }", "clouds: {1: {}}", "\0"])
def test_a_file_of_another_shape_is_refused(path: Path, text: str) -> None:
    path.write_text(text)
    with pytest.raises(Problem, match=r"clouds\.yaml"):
        read_cloud(path, None)


def test_a_malformed_secure_yaml_is_named(path: Path) -> None:
    path.with_name("secure.yaml").write_text("clouds:\n  a: *b")
    with pytest.raises(Problem, match=r"secure\.yaml:2: "):
        read(path, AUTH)


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        ("clouds:\n  a:\n    auth:\n\u00a0\u00a0password: sesame\n".encode(), r"secure\.yaml, line 4 contains U\+00A0"),
        (b"clouds:\n  a:\n    auth:\n    password: sesame\n", "check the indentation"),
        (b"clouds:\n  a:\n    auth: {password: sesame\n", "from line 3: expected ',' or '}'"),
        (b"clouds:\n  a:\n    auth: {password: *sesame}\n", "undefined alias"),
        (b"clouds:\n  a:\n    auth: {password: !sesame x}\n", "for the tag"),
        ("clouds: {a: {auth: {password: sesame}}}".encode("utf-16"), "save the file as UTF-8"),
    ],
)
def test_an_error_in_secure_yaml_names_its_cause_but_no_password(path: Path, content: bytes, cause: str) -> None:
    path.with_name("secure.yaml").write_bytes(content)
    with pytest.raises(Problem, match=cause) as raised:
        read(path, AUTH)
    assert "sesame" not in str(raised.value)
