"""Setting a node's data aside, on the real file system, and what keeps a server away from it meanwhile."""

from __future__ import annotations

import getpass
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.admin.node import recover as recover_command
from quorate.agents.common import rebuild
from quorate.agents.common.membership import Membership, separated
from quorate.agents.galera.agent import Galera
from quorate.lib.ocf import declare
from quorate.lib.ocf.params import Params
from quorate.lib.rc import ERR_GENERIC, SUCCESS, OcfError
from quorate.lib.system.host import RealHost, Result
from tests.support.calling import context
from tests.support.galera_node import PEERS
from tests.support.galera_world import Server, World


@pytest.fixture
def replica(tmp_path: Path) -> rebuild.Replica:
    (tmp_path / "data/shop").mkdir(parents=True)
    (tmp_path / "data/shop/orders").write_text("rows")
    (tmp_path / "data/-log").write_text("redo")
    return rebuild.Replica(getpass.getuser(), [str(each) for each in tmp_path.glob("data/*")], str(tmp_path / "data"))


@pytest.fixture(params=["beside it", "on another file system"])
def directory(request: pytest.FixtureRequest) -> Iterator[str]:
    with tempfile.TemporaryDirectory(dir="/dev/shm") as other:
        yield "" if request.param == "beside it" else other


@pytest.fixture
def local_marker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rebuild.REBUILDING, "pattern", f"{tmp_path}/state/{{id}}.rebuilding")


@pytest.mark.root
@pytest.mark.usefixtures("local_marker")
def test_the_old_data_is_complete_in_its_new_place(replica: rebuild.Replica, directory: str) -> None:
    target = rebuild.destination(RealHost(), replica, directory)
    rebuild.set_aside(RealHost(), "db", replica, target, 30)
    assert rebuild.interrupted_targets(RealHost(), "db") == [target]
    assert os.listdir(replica.prefix) == []
    assert [Path(target, name).read_text() for name in ("shop/orders", "-log")] == ["rows", "redo"]
    assert rebuild.destination(RealHost(), replica, directory) != target


@pytest.mark.root
@pytest.mark.usefixtures("local_marker")
def test_a_failed_copy_removes_nothing(replica: rebuild.Replica) -> None:
    message = "cp failed .* Delete the incomplete copy /dev/shm/.*/copy.incomplete"
    with tempfile.TemporaryDirectory(dir="/dev/shm") as other, pytest.raises(OcfError, match=message):
        rebuild.set_aside(RealHost(), "db", replica._replace(paths=[*replica.paths, "/missing"]), f"{other}/copy", 30)
    assert rebuild.interrupted_targets(RealHost(), "db") == []
    assert Path(replica.prefix, "shop/orders").read_text() == "rows"


def test_the_lock_excludes_a_second_holder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (declare, rebuild):
        monkeypatch.setattr(module, "RUN_DIR", str(tmp_path))
    with rebuild.data_lock(RealHost(), "db", 0, ""), pytest.raises(OcfError, match="busy"):
        rebuild.data_lock(RealHost(), "db", 0, "busy").__enter__()
    with rebuild.data_lock(RealHost(), "db", 0, ""):
        pass


@pytest.fixture
def stopped() -> Server:
    """n3, which is stopped while the other two are running."""
    world = World()
    world.clock.together([lambda each=each: each.act("start") for each in world.servers.values()])
    world.servers["n3"].act("stop")
    return world.servers["n3"]


def run_rebuild(server: Server, *options: str) -> None:
    agent = Galera(context(server.host, "validate-all", instance="galera"), Params(Galera.parameters, PEERS))
    argv = ["galera", "--rebuild", server.name, "--yes", *options]
    server.world.clock.together(
        [
            lambda: recover_command.rebuild_node(agent, recover_command.argument_parser().parse_args(argv)),
            lambda: server.act("start"),
        ]
    )


def test_only_the_record_of_the_upgrade_is_left_behind(stopped: Server) -> None:
    agent = Galera(context(stopped.host, "validate-all", instance="galera"), Params(Galera.parameters, PEERS))
    datadir = agent.datadir().path
    for name in ("mysql_upgrade_info", "mariadb_upgrade_info", "shop_upgrade_info/orders.ibd"):
        stopped.host.files.put(f"{datadir}/{name}")
    assert [path for path in agent.replica().paths if "upgrade" in path] == [f"{datadir}/shop_upgrade_info"]


def test_without_room_or_a_majority_nothing_changes(stopped: Server) -> None:
    before = dict(stopped.host.files.content)
    agent = Galera(context(stopped.host, "validate-all", instance="galera"), Params(Galera.parameters, PEERS))
    options = recover_command.argument_parser().parse_args(["galera", "--rebuild", "n3", "--yes"])
    stopped.host.files.free_bytes = rebuild.RESERVE
    with pytest.raises(recover_command.Refused, match="--no-copy"):
        recover_command.rebuild_node(agent, options)
    stopped.world.servers["n2"].act("stop")
    with pytest.raises(recover_command.Refused, match=r"Check n2 with quorate-status: .* --without-majority"):
        recover_command.rebuild_node(agent, options)
    assert stopped.host.files.content == before


def test_an_interrupted_rebuild_blocks_starts_until_it_is_repeated(stopped: Server) -> None:
    move = stopped.host.commands["mv"]
    stopped.host.commands["mv"] = Result(1, "", "Input/output error")
    with pytest.raises(OcfError, match="Input/output error"):
        run_rebuild(stopped)
    rc, reason = stopped.act("start")
    assert rc == ERR_GENERIC
    assert reason.endswith("--rebuild n3")
    assert stopped.process is None
    stopped.host.commands["mv"] = move
    run_rebuild(stopped)
    assert stopped.act("monitor") == (SUCCESS, "")


def test_a_slow_answer_does_not_cost_the_files_outside_the_datadir(
    stopped: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = stopped.host
    run = stopped.host.run
    host.files.put("/srv/redo/ib_logfile0")

    def slow_server(argv: list[str], *, timeout: float, **options: str) -> Result:
        if "--print-defaults" not in argv:
            return run(argv, timeout=timeout, **options)
        return Result(0, "mariadbd --innodb_log_group_home_dir=/srv/redo", "") if timeout > 1 else Result(124, "", "")

    monkeypatch.setattr(host, "run", slow_server)
    monkeypatch.setattr("builtins.input", lambda prompt: host.clock.sleep(600) or "yes")
    agent = Galera(context(host, "validate-all", instance="galera"), Params(Galera.parameters, PEERS))
    options = recover_command.argument_parser().parse_args(["galera", "--rebuild", "n3", "--timeout", "1"])
    with pytest.raises(recover_command.Refused, match="has not joined"):
        recover_command.rebuild_node(agent, options)
    assert [path for path in host.files.content if path.endswith("ib_logfile0") and rebuild.SET_ASIDE in path]


ALL = Membership("", ["a", "b", "c"])


@pytest.mark.parametrize(
    ("views", "expected"),
    [
        ({"a": ALL, "b": Membership("", ["a", "b"]), "c": ALL}, []),
        ({"a": Membership("", ["a"]), "b": Membership("", ["b", "c"]), "c": Membership("", ["b", "c"])}, ["a"]),
        ({"a": Membership("", ["a"]), "b": Membership("", ["b"])}, ["a", "b"]),
        ({"a": ALL._replace(cluster="x"), "b": ALL._replace(cluster="y"), "c": ALL._replace(cluster="y")}, ["a"]),
        ({"a": Membership("", ["1", "2"], "1"), "b": Membership("", ["1", "2"], "2")}, []),
        ({"a": Membership("", ["a"])}, []),
    ],
    ids=["a view that changed meanwhile", "minority", "tie", "other identity", "member ids", "alone"],
)
def test_only_the_smaller_side_of_a_split_is_named(views: dict[str, Membership], expected: list[str]) -> None:
    assert sorted(separated(views)) == expected


@pytest.mark.parametrize("own", [{}, {"n1": "uuid1", "n2": "uuid2", "n3": "uuid3"}], ids=["names", "identities"])
def test_a_member_that_has_not_answered_counts_for_the_side_that_lists_it(own):
    def view(node, *members):
        return Membership("cluster", [own.get(member, member) for member in members], own.get(node, ""))

    assert separated({"n1": view("n1", "n1"), "n3": view("n3", "n2", "n3")}) == {"n1": ["n3"]}
