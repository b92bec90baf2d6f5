"""An upgrade replaces the agents while the services and the old sentinel run, and one node at a time.

So the new code meets the files and attributes of the previous version. The names and contents here are those of
0.4.0. Move a name to RETIRED only if losing the file is harmless, and the old sentinel does not write it.
"""

from __future__ import annotations

from quorate.agents.declared_state import declarations
from quorate.agents.galera.state import GaleraStore
from quorate.agents.ndb.state import DataNodeStore
from quorate.lib.ocf.agent import ActionContext
from quorate.lib.ocf.declare import RUN_DIR
from quorate.lib.ocf.params import Params
from tests.support.calling import RecordingLog
from tests.support.fake_host import FakeHost

# Each prefix with its suffixes, which are separated by spaces.
PREVIOUS = {
    "{run}/{id}.": "accepted-view adopted alias applied background-boot closed config crashed disconnected "
    "endpoint failed failed-starts flow-control gave-way lock minority no-data-nodes node-env "
    "packet-filter pid publish-pending restarting rules start-failed starting status-cache "
    "timeouts uids unfinished unresponsive carrier client-wait connections longest-queues stopped",
    "{run}/": "apache/{config}.lock apache/{config}/{id} decisions.json haproxy.writer leases/{id} sentinel/{id} "
    "{unit}.command",
    "/": "run/quorate-stopped/{config}{script} run/systemd/system/{unit}.d/zz-quorate.conf "
    "var/lib/quorate/{id}.rebuilding",
    "{datadir}.": "before-join cluster diverged joining position timeline view",
    "{datadir}/quorate.": "separate timeline",
    "{home}/quorate-{id}.": "aborted-for candidates conflicts database feature-flags joining last-write membership "
    "policy replacing stopped-earlier",
    "quorate-": "unreachable {id} {id}-approval {id}-crashed {id}-data {id}-donor-error {id}-echo "
    "{id}-evicted {id}-keys {id}-membership {id}-unresponsive {id}-address no-carrier-{id}",
    "fail-count-": "{id}#backoff-{node}_0",
    "": "{conf_dir}/quorate-stopped.conf {datadir}/config.ini {datadir}/grastate.dat "
    "{mnesia_base}/{nodename}-feature_flags {vhost_dir}/.config",
}
RETIRED = {"{run}/{id}.stopped"}


def upgraded_node(files: dict[str, str]) -> ActionContext:
    host = FakeHost()
    host.files.directories.add(RUN_DIR)
    for suffix, text in files.items():
        host.files.put(f"{RUN_DIR}/db.{suffix}", text)
    return ActionContext(host, RecordingLog(), instance="db", action="start", timeout=20)


def test_names_of_the_previous_version_are_kept() -> None:
    previous = {prefix + suffix for prefix, suffixes in PREVIOUS.items() for suffix in suffixes.split()}
    assert previous - {state.pattern for _, _, state in declarations()} == RETIRED


def test_galera_keeps_its_failed_starts_when_it_records_transfers() -> None:
    context = upgraded_node({"failed-starts": "2\n"})
    store = GaleraStore(context, Params((), {}))
    assert store.failed_starts() == 2
    assert store.last_transfer_failure() is None
    store.record_failed_transfer("n3", "two\nlines")
    store.record_failed_start()
    assert store.failed_starts() == 3
    failure = store.last_transfer_failure()
    assert failure.count == 1
    assert failure.age == 0.0
    assert failure.donor == "n3"
    assert failure.cause == "two\nlines"
    store.forget_failed_starts()
    assert store.failed_starts() == 0
    assert store.last_transfer_failure() is None


def test_ndb_follows_a_node_restart_of_the_previous_version() -> None:
    context = upgraded_node({"restarting": "4711\n"})
    store = DataNodeStore(context, Params((), {}))
    assert store.unfinished_restart() == 4711
    assert store.failed_restart() == ""
    store.record_failed_restart("error 2341")
    assert store.unfinished_restart() is None
    assert store.failed_restart() == "error 2341"
    store.record_restart(4712)
    assert store.unfinished_restart() == 4712
    assert store.failed_restart() == "error 2341"
    store.forget_restart()
    assert store.unfinished_restart() is None
    assert store.failed_restart() == "error 2341"
    store.forget_failed_restart()
    assert not context.host.files.exists(f"{RUN_DIR}/db.restarting")
