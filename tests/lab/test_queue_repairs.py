"""After the loss of a broker, a mirrored queue that a client needs is repaired before the idle ones."""

from __future__ import annotations

import json

import pytest

from quorate.lab.docker.lab import Lab
from tests.support.lab.queues import channel, fill, message_count, mirrors, publish
from tests.support.lab.release import needs_mirrors

pytestmark = [pytest.mark.stage("mirrors"), pytest.mark.usefixtures("polling"), needs_mirrors]

LOST = "n2"
SURVIVORS = ("n1", "n3")
LEADERS = {"repair-written": "n1", "repair-declared": LOST, "repair-idle-mirror": "n1", "repair-idle-leader": LOST}
UNSYNCHRONISED = "repair-unsynchronised"
# A suspended process resumes when the process that has suspended it ends.
WITHHOLD_TURNS = """register(withholding, spawn(fun() ->
    erlang:suspend_process(whereis(quorate_repairs)), timer:sleep(120000) end))."""
UNREPAIRED = f"""io:format("~s", [rabbit_json:encode(lists:sort([Name || Queue <- ets:tab2list(rabbit_queue),
    {{resource, _, _, <<"repair-", _/binary>> = Name}} <- [amqqueue:get_name(Queue)],
    {{Gm, _}} <- amqqueue:get_gm_pids(Queue), node(Gm) =:= 'rabbit@{LOST}']))])."""


def test_only_idle_and_synchronised_queues_wait_for_their_turn(maintenance: Lab) -> None:
    lab = maintenance

    def await_unrepaired(*expected: str) -> None:
        def differences() -> list[str]:
            output = lab.exec("n1", ["rabbitmqctl", "eval", UNREPAIRED]).out
            found = json.loads(output.strip().removesuffix("ok"))
            return [f"the unrepaired queues are {found}"] * (found != sorted(expected))

        lab.wait_for(differences, 15)

    for queue, leader in LEADERS.items():
        fill(lab, leader, queue, 3)
    fill(lab, "n1", UNSYNCHRONISED, 3)
    for definition in ({"ha-mode": "exactly", "ha-params": 1}, {"ha-mode": "all", "ha-sync-mode": "manual"}):
        lab.exec("n1", ["rabbitmqctl", "set_policy", UNSYNCHRONISED, UNSYNCHRONISED, json.dumps(definition)])
    assert mirrors(lab, "n1", UNSYNCHRONISED) == (2, 0)
    for node in SURVIVORS:
        lab.exec(node, ["rabbitmqctl", "eval", WITHHOLD_TURNS])
    try:
        lab.exec(LOST, ["pkill", "-KILL", "-x", "beam.smp"])
        await_unrepaired(*LEADERS)
        publish(lab, "n3", "repair-written", 1)
        client = channel(lab, "n3")
        assert client.queue_declare("repair-declared", passive=True).method.message_count == 3
        client.connection.close()
        await_unrepaired("repair-idle-leader", "repair-idle-mirror")
    finally:
        for node in SURVIVORS:
            lab.exec(node, ["rabbitmqctl", "eval", "exit(whereis(withholding), kill)."])
        lab.exec("n1", ["rabbitmqctl", "clear_policy", UNSYNCHRONISED])
    await_unrepaired()
    counts = {queue: message_count(lab, "n1", queue) for queue in LEADERS}
    client = channel(lab, "n1")
    for queue in (*LEADERS, UNSYNCHRONISED):
        client.queue_delete(queue)
    client.connection.close()
    assert counts == {**dict.fromkeys(LEADERS, 3), "repair-written": 4}
