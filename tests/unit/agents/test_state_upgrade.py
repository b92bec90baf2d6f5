"""An upgrade replaces the agents while the services and the old sentinel run, and one node at a time.

So the new code meets the files and attributes of the previous version. The names and contents here are those of commit
0711af1. Move a name to RETIRED only if losing the file is harmless, and the old sentinel does not write it.
"""

from __future__ import annotations

from quorate.agents.declared_state import declarations
from quorate.agents.galera.state import GaleraStore
from quorate.agents.ndb.state import DataNodeStore
from quorate.lib.ocf.agent import Context
from quorate.lib.ocf.declare import RUN_DIR
from quorate.lib.ocf.params import Params
from tests.support.calling import RecordingLog
from tests.support.fake_host import FakeHost

# Each prefix with its suffixes, which are separated by spaces.
PREVIOUS = {
    "{run}/{id}.": "pid uids adopted starting timeouts start-failed endpoint unusable unresponsive start-error alias "
    "applied rules publish-pending disconnected absent lock crashed failed-starts failed-transfers accepted-view "
    "flow-control config restarting restart-failed no-data-nodes node-env failed minority links-changed status-cache",
    "{run}/": "{unit}.command sentinel/{id} leases/{id} apache/{config}/{id} apache/{config}.lock",
    "/": "run/quorate-stopped/{config}{script} var/lib/quorate/{id}.rebuilding",
    "{datadir}.": "timeline before-join cluster diverged joining position view",
    "{datadir}/quorate.": "timeline separate",
    "{home}/quorate-{id}.": "membership database joining policy definitions last-write stopped-earlier candidates "
    "conflicts aborted-for",
    "quorate-": "{id} {id}-data {id}-approval {id}-crashed {id}-evicted {id}-donor-error {id}-membership {id}-keys",
    "fail-count-": "{id}#backoff-{node}_0",
}
RETIRED = {
    # Only a removed parameter used these.
    "{run}/{id}.absent",
    "{home}/quorate-{id}.definitions",
    # The instance starts, and loses its traffic if it alone is not ready.
    "{run}/{id}.unusable",
    # The next SST is not delayed.
    "{run}/{id}.failed-transfers",
    # A message does not quote an earlier error.
    "{run}/{id}.restart-failed",
    "{run}/{id}.start-error",
    # The broker itself watches for orphaned consumers from its next start.
    "{run}/{id}.links-changed",
}


def upgraded_node(files: dict[str, str]) -> Context:
    host = FakeHost()
    host.files.directories.add(RUN_DIR)
    for suffix, text in files.items():
        host.files.put(f"{RUN_DIR}/db.{suffix}", text)
    return Context(host, RecordingLog(), instance="db", action="start", timeout=20)


def test_names_of_the_previous_version_are_kept() -> None:
    previous = {prefix + suffix for prefix, suffixes in PREVIOUS.items() for suffix in suffixes.split()}
    assert previous - {state.pattern for _, _, state in declarations()} == RETIRED


def test_galera_keeps_its_failed_starts_when_it_records_transfers() -> None:
    context = upgraded_node({"failed-starts": "2", "failed-transfers": "4\n990.000\nn2\nold"})
    store = GaleraStore(context, Params((), {}), str, dict)
    assert (store.failed_starts(), store.failed_transfers()) == (2, None)
    store.record_failed_transfer("n3", "two\nlines")
    store.record_failed_start()
    assert (store.failed_starts(), store.failed_transfers()) == (3, (1, 0.0, "n3", "two\nlines"))
    store.forget_failed_starts()
    assert (store.failed_starts(), store.failed_transfers()) == (0, None)


def test_ndb_follows_a_node_restart_of_the_previous_version() -> None:
    context = upgraded_node({"restarting": "4711"})
    store = DataNodeStore(context, Params((), {}), str, dict)
    assert (store.unfinished_restart(), store.failed_restart()) == (4711, "")
    store.record_failed_restart("error 2341")
    assert (store.unfinished_restart(), store.failed_restart()) == (None, "error 2341")
    store.record_restart(4712)
    assert (store.unfinished_restart(), store.failed_restart()) == (4712, "error 2341")
    store.forget_restart()
    assert (store.unfinished_restart(), store.failed_restart()) == (None, "error 2341")
    store.forget_failed_restart()
    assert not context.host.files.exists(f"{RUN_DIR}/db.restarting")
