"""The support bundle: what is collected, and what is redacted."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import tarfile
from dataclasses import replace
from pathlib import Path
from xml.sax.saxutils import quoteattr

import pytest
from click.testing import CliRunner

from quorate.admin.workstation import bundle, node_files
from quorate.admin.workstation.bundle import mask
from quorate.admin.workstation.nodeconfig.render import render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.cib.topology.reader import read_topology
from quorate.cli.access import Access
from quorate.cli.main import quorate_command
from quorate.lab import paths
from quorate.lib.cluster.remote import TimedOut
from quorate.lib.cluster.ssh import LoginFailed
from quorate.lib.errors import Failed, Problem
from quorate.lib.redact import REDACTED
from tests.support.lab.fake_cluster import run_here
from tests.support.remote import Call, FakeRemote

TOKEN = "gAAAAABnQK" + "x" * 120 + "=="


@pytest.mark.parametrize(
    ("line", "kept"),
    [
        ("[ERROR] Slave SQL: Query: 'CREATE USER 'a'@'%' IDENTIFIED BY 's3cretword'", "IDENTIFIED BY '"),
        ("cannot connect to mysql+pymysql://nova:s3cretword@127.0.0.1:3307/nova", "@127.0.0.1:3307/nova"),
        ("curl -H X-Auth-Token: s3cretword http://n1:5000/v3", "http://n1:5000/v3"),
        ("{'X-Subject-Token': 's3cretword', 'Vary': 'X-Auth-Token'}", "'Vary': 'X-Auth-Token'"),
        ('172.30.77.1 "GET /horizon HTTP/1.1" cookie=sessionid=s3cretword; next', "; next"),
        ('{"user": {"name": "demo", "password": "s3cretword"}}', '"name": "demo"'),
        ('<nvpair id="galera-check" name="check_passwd" value="s3cretword"/>', 'name="check_passwd"'),
        ("rabbitmqctl --password s3cretword status", "status"),
    ],
)
def test_secret_patterns_are_redacted(line: str, kept: str) -> None:
    masked = mask(line)
    assert "s3cretword" not in masked
    assert REDACTED in masked
    assert kept in masked


def test_tokens_and_known_secrets_are_redacted() -> None:
    assert mask("validated " + TOKEN + " for demo") == "validated " + REDACTED + " for demo"
    assert mask("word=hunter2hunter2 short", ["hunter2hunter2", "short"]) == "word=" + REDACTED + " short"


@pytest.mark.parametrize(
    "line",
    [
        "[Warning] Access denied for user 'haproxy'@'172.30.80.11' (using password: NO)",
        "TCPCHK did not match content 'mysql_native_password' at step 2",
        'POST /v3/auth/tokens => generated 4512 bytes in 310 msecs (HTTP/1.1 201) 6 headers "X-Auth-Token"',
        '<nvpair id="power-secret_file" name="secret_file" value="/etc/quorate/fencing.secret"/>',
        "AuthToken middleware is set with keystone_authtoken.service_token_roles_required set to False",
    ],
)
def test_lines_that_only_mention_secrets_are_kept(line: str) -> None:
    assert mask(line) == line


def nodes(root: Path, files: dict[str, str | bytes]) -> FakeRemote:
    """Return two nodes that have *files*, by ``NODE/PATH``. The real script reads them, from below *root*."""
    for name, content in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(content.encode() if isinstance(content, str) else content)

    def read(call: Call) -> str:
        request = json.loads(call.argv[-1])
        prefix = str(root / call.node)
        request["paths"] = [prefix + path for path in request["paths"]]
        return run_here(replace(call, argv=(*call.argv[:-1], json.dumps(request)))).out.replace(prefix, "")

    return FakeRemote(("n1", "n2"), default="state").on("/usr/bin/python3", read)


@pytest.mark.parametrize("topology", ["topology.yaml", "topologies/tls.yaml", "topologies/ndb.yaml"])
def test_every_rendered_secret_is_learned_from_the_nodes(tmp_path: Path, topology: str) -> None:
    secrets = Secrets({"amqp-password": b"s3cret+with@signs"})
    rendered = render(read_topology(str(paths.LAB / topology)), secrets).files["n1"]
    installed = b"\n".join(file.content for file in rendered)
    lines = [
        line
        for name, value in secrets.generated.items()
        if name != "corosync-authkey" and b"CERTIFICATE" not in value
        for line in re.findall(rb"[\w+/=-]{24,}", value)
        if line in installed
    ]
    assert len(lines) > 10
    log = b"".join(b"saw %s here\n" % line for line in (*lines, b"s3cret+with@signs", b"s3cret%2Bwith%40signs"))
    # The log is on the other node, which has none of the files.
    files: dict[str, str | bytes] = {f"n1{file.path}": file.content for file in rendered}
    assert bundle.collect(nodes(tmp_path, files | {"n2/var/log/nova/a.log": log}), tmp_path / "out") == []
    assert set((tmp_path / "out/n2/log/nova/a.log").read_text().splitlines()) == {f"saw {REDACTED} here"}
    assert not list((tmp_path / "out").rglob("*.conf"))


@pytest.mark.parametrize(
    ("text", "secret"),
    [
        ("transport_url = rabbit://u:first%2Fpass@n1:5672,u:second%2Fpass@n2:5672/", "second/pass"),
        ("transport_url = rabbit://u:first%2Fpass@n1:5672,u:second%2Fpass@n2:5672/", "first/pass"),
        ('key "k" {\n  algorithm hmac-sha256;\n  secret "c2VjcmV0c2VjcmV0";\n};', "c2VjcmV0c2VjcmV0"),
    ],
)
def test_secret_is_learned(text: str, secret: str) -> None:
    assert secret in set(bundle.secrets_in(text))


def test_examples_in_comments_are_not_learned() -> None:
    assert not list(bundle.secrets_in("[database]\n# connection = mysql://user:password@host\nauth_type = password"))


def test_crash_files_are_collected_without_data(tmp_path: Path) -> None:
    files: dict[str, str | bytes] = {
        "n1/var/lib/pacemaker/cib/cib.xml": '<nvpair id="d" name="datadir" value="/srv/ndb"/>',
        "n1/srv/ndb/ndb_11_error.log": "Message: File system full\n",
        "n1/srv/ndb/ndb_11_trace.log.1_t2": "JAM CONTENTS\n--------------- Signal ----------------\n H'rows\n",
        "n1/srv/ndb/ndb_11_fs/D8/DBLQH/S0.FragLog": "rows",
        "n2/var/log/rabbitmq/erl_crash.dump": "=erl_crash_dump:0.5\nSlogan: no memory\n=proc:<0.0.0>\nrows\n",
    }
    assert bundle.collect(nodes(tmp_path, files), tmp_path / "out") == []
    texts = {path.name: path.read_text() for path in (tmp_path / "out").rglob("*") if path.is_file()}
    assert texts["ndb_11_error.log"] == "Message: File system full\n"
    assert texts["ndb_11_trace.log.1_t2"] == "JAM CONTENTS\n"
    assert texts["erl_crash.dump"].endswith("Slogan: no memory\n")
    assert not [name for name, text in texts.items() if "rows" in text]


def test_password_in_the_cib_is_removed_from_the_logs(tmp_path: Path) -> None:
    remote = nodes(tmp_path, {"n1/var/log/pacemaker/pacemaker.log": b"\xff sent hunter2hunter2"})
    remote.on(("sh", "-c", "cibadmin --query 2>&1"), '<nvpair name="passwd" value="hunter2hunter2"/>')
    bundle.collect(remote, tmp_path / "out")
    assert (tmp_path / "out/n1/log/pacemaker/pacemaker.log").read_text() == f"\ufffd sent {REDACTED}"


def test_unreachable_node_is_reported_and_the_rest_is_collected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    remote = nodes(tmp_path, {"n1/var/log/mysql/error.log": "text"})
    target = tmp_path / "out.tar.gz"
    remote.unreachable.add("n2")
    remote.on(("sh", "-c", "ss -tanp 2>&1"), TimedOut("it hangs"))
    monkeypatch.setattr(Access, "remote", lambda _: remote)
    result = CliRunner().invoke(quorate_command, ["collect", "-o", str(target)], standalone_mode=False)
    assert result.return_value == 4
    assert result.stderr.splitlines() == [
        "warning: sockets.txt was not collected from n1: it hangs",
        "warning: nothing was collected from n2: n2 is unreachable",
    ]
    with tarfile.open(target) as archive:
        names = {name.removeprefix("quorate-bundle/") for name in archive.getnames()}
    assert {"missing.txt", "n1/cib.xml", "n1/packages.txt", "n1/log/mysql/error.log"} <= names
    assert target.stat().st_mode & 0o077 == 0
    with pytest.raises(Problem, match="exists already"):
        bundle.collect(remote, target)


def test_node_that_is_lost_meanwhile_is_not_asked_again(tmp_path: Path) -> None:
    remote = nodes(tmp_path, {}).on("sh", LoginFailed("down"), node="n2")
    assert len(bundle.collect(remote, tmp_path / "out")) == 1
    assert len(remote.lines("n2")) == 3


def test_nothing_is_collected_from_a_node_whose_secrets_are_unknown(tmp_path: Path) -> None:
    with pytest.raises(Failed, match="nothing was collected from n1"):
        bundle.collect(FakeRemote(default="not JSON"), tmp_path / "out")
    assert not (tmp_path / "out").exists()


@pytest.mark.parametrize("name", ["out", "out.tar"])
def test_file_names_from_a_node_stay_in_the_bundle(tmp_path: Path, name: str) -> None:
    listing = json.dumps(dict.fromkeys(("/var/log/../../../escaped", f"{tmp_path}/escaped"), "two words"))
    bundle.collect(FakeRemote(("n1",), default=listing), tmp_path / name)
    assert not list(tmp_path.rglob("escaped"))
    if name.endswith(".tar"):
        with tarfile.open(tmp_path / name) as archive:
            assert not [each for each in archive.getnames() if "escaped" in each]


def test_long_logs_keep_their_last_whole_lines_and_the_newest_come_first(tmp_path: Path) -> None:
    for name in ("a.log.1", "b.log", "c.log.gz"):
        (tmp_path / name).write_text("password=s3cretword\nlast\n")
    os.utime(tmp_path / "a.log.1", (0, 0))
    found = node_files.read(FakeRemote(default=run_here), "n1", [str(tmp_path)], each=12, total=12)
    note = "(earlier lines were left out)\n"
    assert found == {str(tmp_path / "b.log"): f"{note}last\n", str(tmp_path / "a.log.1"): note}


def fence_cib(epoch: int, password: str, feature_set: str = "3.16.2") -> str:
    pair = f'<nvpair value={quoteattr(password)} id="x1" name="password"/>' if password else ""
    return (
        f'<cib crm_feature_set="{feature_set}" admin_epoch="0" epoch="{epoch}" num_updates="0"><configuration>'
        f'<resources><primitive id="ipmi"><instance_attributes id="x">{pair}</instance_attributes></primitive>'
        "</resources></configuration></cib>"
    )


@pytest.mark.skipif(not shutil.which("crm_diff"), reason="needs Pacemaker's tools")
@pytest.mark.parametrize("feature_set", ["3.16.2", "3.0.5"], ids=["format 2", "format 1"])
@pytest.mark.parametrize(("old", "new"), [("Xk1", "Xk2"), ("Xk1", "'Xk&Xk, @Xk\" <Xk\nXk"), ("", "Xk Xk"), ("Xk1", "")])
def test_a_password_in_a_logged_cib_change_is_redacted_without_the_cib(old: str, new: str, feature_set: str) -> None:
    argv = ["crm_diff", "-VVV", "-O", fence_cib(1, old, feature_set), "-N", fence_cib(2, new, feature_set)]
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    for text in (done.stderr, done.stdout):
        assert "x1" in mask(text)
        assert "Xk" not in mask(text)


@pytest.mark.parametrize(
    "line",
    [
        "notice: Transition 4 aborted by x1 doing modify password=Xk Xk: Configuration change",
        "notice: Invoked: crm_resource -r ipmi -p password -v Xk Xk",
        "sudo: COMMAND=/usr/sbin/crm_resource --parameter-value=Xk --resource ipmi --set-parameter=passwd",
        "sudo: COMMAND=/usr/sbin/crm resource param ipmi set password Xk",
        "Set 'ipmi' option: id=x1 name=password value=Xk",
    ],
)
def test_a_password_in_other_messages_about_a_change_is_redacted(line: str) -> None:
    following = "\nJan 01 10:00:00.1 n1 info: +  /cib/configuration/nvpair[@id='nodes-1-standby']:  @value=on"
    assert "Xk" not in mask(line)
    assert mask(line + following).endswith(following)


def test_former_fence_passwords_are_learned_while_pacemaker_is_down(tmp_path: Path) -> None:
    files: dict[str, str | bytes] = {
        "n1/var/lib/pacemaker/cib/cib-7.raw": fence_cib(1, "Xk29&fjq7Lm"),
        "n2/var/log/pacemaker/pacemaker.log": "Sent: Xk29&fjq7Lm",
    }
    bundle.collect(nodes(tmp_path, files), tmp_path / "out")
    assert (tmp_path / "out/n2/log/pacemaker/pacemaker.log").read_text() == f"Sent: {REDACTED}"


def test_the_bundle_has_no_terminal_sequences(tmp_path: Path) -> None:
    files: dict[str, str | bytes] = {"n1/var/log/nova/a.log": "\x1b]52;c;aWQK\x07", "n1/var/log/nova/\x1b[2J": "x"}
    bundle.collect(nodes(tmp_path, files), tmp_path / "out")
    assert [file.read_text() for file in (tmp_path / "out/n1/log/nova").iterdir()] == [" ]52;c;aWQK "]


def test_the_logs_of_a_generic_resource_are_collected_without_its_secrets(tmp_path: Path) -> None:
    pairs = (f'<nvpair id="p" name="project" value="{project}"/>' for project in ("barbican", "../private"))
    files: dict[str, str | bytes] = {
        f"n1{bundle.CIB_DIRECTORY}/cib.xml": "\n".join(pairs),
        "n1/etc/barbican/barbican.conf": "[simple_crypto_plugin]\nkek = s3cretword\n",
        "n1/var/log/barbican/api.log": "cannot use s3cretword",
        "n1/var/private/other.log": "private",
    }
    assert bundle.collect(nodes(tmp_path / "nodes", files), tmp_path / "out") == []
    assert (tmp_path / "out/n1/log/barbican/api.log").read_text() == f"cannot use {REDACTED}"
    assert not list((tmp_path / "out").rglob("other.log"))
