"""``quorate status`` and ``quorate-status`` when only some nodes allow a login."""

from __future__ import annotations

import json
from pathlib import Path

from quorate.admin.status.model import Verdict
from quorate.lab.docker.lab import Lab
from tests.support.lab.ssh import ssh_workstation


def outcome(rc: int, output: str) -> tuple[int, list[str], list[str]]:
    print(output)
    report = json.loads(output)
    return rc, sorted(report["checked"]), sorted(report["indirect"])


def from_node(lab: Lab, *options: str) -> tuple[int, list[str], list[str]]:
    done = lab.exec("n1", ["quorate-status", "--json", "--timeout=60", *options], timeout=180, check=False)
    return outcome(done.rc, done.out)


def test_every_node_is_checked_first_hand_or_indirectly(lab: Lab, tmp_path: Path) -> None:
    with ssh_workstation(lab, tmp_path) as workstation:

        def from_workstation(*options: str) -> tuple[int, list[str], list[str]]:
            done = workstation.quorate("status", "--host", "n2", "--json", "--timeout=60", *options)
            return outcome(done.returncode, done.stdout)

        assert from_workstation() == from_node(lab) == (Verdict.OK, ["n1", "n2", "n3"], [])
        assert from_node(lab, "--local") == (Verdict.OK, ["n1"], ["n2", "n3"])
        lab.exec("n3", ["systemctl", "stop", "ssh"])
        assert from_workstation() == from_node(lab) == (Verdict.OK, ["n1", "n2"], ["n3"])
        assert from_workstation("--host", "n3") == (Verdict.UNKNOWN, ["n1", "n2"], [])


def test_a_problem_that_a_peer_has_published_is_seen_without_ssh(maintenance: Lab) -> None:
    def publish(state: str) -> None:
        maintenance.exec("n3", ["attrd_updater", "-n", "quorate-rabbitmq", "-U", state, "--private", "-d", "0"])

    try:
        publish("failed")
        rows = json.loads(maintenance.exec("n1", ["quorate-status", "--json"], timeout=180, check=False).out)["rows"]
    finally:
        publish("run")
    assert [row["node"] for row in rows if row["resource"] == "rabbitmq" and "'failed'" in row["cause"]] == ["n3"]
