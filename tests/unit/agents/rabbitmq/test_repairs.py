"""The order in which quorate_repairs.erl lets a replica handle its events, in a real Erlang VM."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.support.erlang import SCRIPTS, evaluate

pytestmark = pytest.mark.skipif(not shutil.which("erl"), reason="needs erlang-base")

EVENTS = {
    "loss": "{info, {'DOWN', first, process, self(), noconnection}}",
    "second_loss": "{info, {'DOWN', second, process, self(), noconnection}}",
    "stop": "{info, {'DOWN', first, process, self(), shutdown}}",
    "publish": "{cast, {broadcast, {publish, message}, 1}}",
    "sender_death": "{cast, {broadcast, {sender_death, self()}, 0}}",
    "heartbeat": "{cast, {broadcast, hibernate_heartbeat, 0}}",
    "monitor": "{cast, {broadcast, {ensure_monitoring, []}, 0}}",
    "notice": "{cast, {'$gm', 7, check_neighbours}}",
    "declared": "{info, declared}",
    "turn": "{call, info, caller}",
}


def handled(directory: Path, events: list[str], *, loss: str = "lost_mirror", has_turns: bool = True) -> str:
    """Return the events that are due after each of the *events*, as an Erlang list of lists."""
    names = ", ".join(f"{event} => {name}" for name, event in EVENTS.items())
    code = f"""begin
        {{ok, Module, Code}} = compile:file("{SCRIPTS / "quorate_repairs"}", [binary]),
        code:load_binary(Module, "", Code),
        {"Module:start()," * has_turns}
        [[maps:get(Due, #{{{names}}}) || Due <- Module:due(Event, fun(_) -> {loss} end)]
            || Event <- [{", ".join(EVENTS[name] for name in events)}]] end"""
    return evaluate(code, directory)


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        (["loss", "turn", "publish"], "[[],[loss,turn],[publish]]"),
        (["loss", "sender_death", "heartbeat", "publish"], "[[],[],[],[loss,sender_death,heartbeat,publish]]"),
        (["declared", "loss", "declared", "turn"], "[[],[],[loss],[turn]]"),
        (["loss", "monitor", "notice"], "[[],[],[notice,loss,monitor]]"),
        (["loss", "second_loss"], "[[],[loss,second_loss]]"),
        (["stop", "heartbeat", "sender_death"], "[[stop],[heartbeat],[sender_death]]"),
    ],
)
def test_an_idle_replica_holds_a_loss_until_it_is_needed(tmp_path: Path, events: list[str], expected: str) -> None:
    assert handled(tmp_path, events) == expected


@pytest.mark.parametrize("loss", ["false", "error(no_such_queue)"])
def test_a_replica_waits_only_if_that_is_known_to_be_safe(tmp_path: Path, loss: str) -> None:
    assert handled(tmp_path, ["loss"], loss=loss) == "[[loss]]"


def test_no_replica_waits_if_nothing_gives_turns(tmp_path: Path) -> None:
    assert handled(tmp_path, ["loss"], has_turns=False) == "[[loss]]"


def test_a_wait_ends_if_the_process_that_gives_turns_is_killed(tmp_path: Path) -> None:
    code = f"""begin
        {{ok, Module, Code}} = compile:file("{SCRIPTS / "quorate_repairs"}", [binary]),
        code:load_binary(Module, "", Code),
        Module:start(),
        Classify = fun(_) -> lost_leader end,
        [] = Module:due({EVENTS["loss"]}, Classify),
        exit(whereis(Module), kill),
        Next = receive {{'DOWN', _, _, _, _}} = Down -> Down after 5000 -> nothing end,
        [Reason || {{info, {{'DOWN', _, _, _, Reason}}}} <- Module:due({{info, Next}}, Classify)] end"""
    assert evaluate(code, tmp_path) == "[noconnection,killed]"
