"""Our reader of a service's configuration agrees with the real oslo.config, and its users get expanded values."""

from __future__ import annotations

import random
from pathlib import Path

import pytest
from oslo_config import cfg

from quorate.agents import certificates
from quorate.agents.openstack import db_check, fernet, oslo_config, oslo_service
from quorate.agents.openstack.nova_conductor import NovaConductor
from quorate.lib.ocf.params import Params
from tests.support.calling import context
from tests.support.fake_host import FakeHost

NOVA = "/etc/nova/nova.conf"
SECTIONS = ("DEFAULT", "database", "default")
LITERALS = (
    "x",
    "$$",
    "\\$",
    "$$a",
    "$$$$",
    "$1",
    "$-",
    "${",
    "${}",
    "$é",
    " ",
    "#",
    ";",
    "=",
    ":",
    "'",
    '"',
    "[",
    "\x0c",
)


def generated(rng: random.Random) -> tuple[str, set[tuple[str, str]]]:
    """Return a valid file and its options. Each value refers only to options that were drawn before it."""
    keys = rng.sample([(section, name) for section in SECTIONS for name in ("a", "b_1", "C")], 7)
    blocks = []
    for index, (section, name) in enumerate(keys):
        pieces = list(LITERALS)
        for other_section, other in keys[:index]:
            if other_section != "DEFAULT":
                pieces += [f"${{{other_section}.{other}}}", f"${other_section}.{other}/"]
            if other_section == section or (other_section == "DEFAULT" and (section, other) not in keys):
                pieces += [f"${other}/", f"${{{other}}}"] * 3
        first, more = ("-".join(rng.choices(pieces, k=rng.randrange(4))) for _ in range(2))
        quote = rng.choice(["", "", '"', "'"])
        header = rng.choice(["database", "DataBase"]) if section == "database" else section
        lines = [f"[{header}]", rng.choice(["", f"{name} = overridden", f"# {name} = 1", f";{name} = 2"])]
        lines.append(f"{name}{rng.choice(['=', ' = ', ': '])}{quote}{first}{quote} ")
        lines.append(rng.choice(["", "", f"  a = {more}", f"\t#{more}"]))
        blocks.append(rng.choice(["\n", "\r\n"]).join(lines))
    rng.shuffle(blocks)
    return "\n".join(blocks), set(keys)


@pytest.mark.parametrize("seed", range(4))
def test_generated_files_are_read_as_oslo_config_reads_them(seed: int, tmp_path: Path) -> None:
    rng = random.Random(seed)
    path = tmp_path / "service.conf"
    for _ in range(50):
        text, keys = generated(rng)
        path.write_bytes(text.encode())
        real = cfg.ConfigOpts()
        for section, name in keys:
            real.register_opt(cfg.StrOpt(name), group=None if section == "DEFAULT" else section)
        real([], default_config_files=[str(path)], default_config_dirs=[], use_env=False)
        expected = {(section, name): (real if section == "DEFAULT" else real[section])[name] for section, name in keys}
        assert oslo_config.expand(oslo_config.parse(text)) == expected, text


@pytest.mark.parametrize("value", ["$state_path/keys", "${other.name}", "$a"])
def test_an_unset_or_circular_reference_stays(value: str) -> None:
    assert oslo_config.expand({("DEFAULT", "a"): value}) == {("DEFAULT", "a"): value}


@pytest.mark.parametrize("step", [1, -1])
def test_references_cannot_exhaust_the_memory_or_the_stack(step: int) -> None:
    doubling = {("DEFAULT", f"a{index}"): f"$a{index + step}-$a{index + step}" for index in range(2000)}
    assert sum(map(len, oslo_config.expand(doubling).values())) < 2 << 20


def test_a_database_url_is_expanded() -> None:
    text = "[database]\nconnection = mysql+pymysql://nova:made$$up@$my_ip/nova\n[DEFAULT]\nmy_ip = 192.0.2.11"
    (found,) = db_check.connections(text, ("database",))
    assert (found.password, found.host) == ("made$up", "192.0.2.11")


def test_a_database_host_from_a_built_in_default_is_not_blamed() -> None:
    host = FakeHost()
    host.files.put(NOVA, "[database]\nconnection = mysql://nova:p@$my_ip/nova")
    assert db_check.database_problem(host, NOVA, ("database",), 1, deep=False) == ""
    assert "cannot be checked: set the option" in db_check.database_problem(host, NOVA, ("database",), 1, deep=True)


def test_the_key_repository_may_refer_to_an_option_in_a_later_file() -> None:
    files = FakeHost().files
    files.put("/k.conf", "[fernet_tokens]\nkey_repository = $log_dir/keys/")
    files.put("/k.conf.d/1.conf", "[DEFAULT]\nlog_dir = /srv")
    assert fernet.repository(files, "/k.conf") == "/srv/keys"


def test_a_secret_is_known_as_written_and_expanded() -> None:
    host = FakeHost()
    host.files.put(NOVA, "[keystone_authtoken]\npassword = open$$sesame")
    secrets = oslo_service.known_secrets(host, Params(NovaConductor.parameters, {}))
    assert {"open$$sesame", "open$sesame"} <= set(secrets)


def test_a_certificates_path_is_expanded() -> None:
    host = FakeHost()
    host.files.put(NOVA, "[DEFAULT]\nstate_path = /srv")
    host.files.put(f"{NOVA}.d/1.conf", "[placement]\ncafile = '$state_path/ca.pem'")
    agent = NovaConductor(context(host, "monitor"), Params(NovaConductor.parameters, {}))
    assert list(certificates.certificate_files(agent, {})) == [("/srv/ca.pem", True)]
