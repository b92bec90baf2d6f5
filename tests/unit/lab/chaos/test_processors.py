"""How fast the drill's clients may be: the arithmetic on literal figures, and the real processors once."""

from __future__ import annotations

import pytest

from quorate.lab.chaos.cpu_load import ROOM, Ticks, parse_ticks, sustainable_rate, ticks


def test_the_line_of_all_processors() -> None:
    stat = "cpu  100 5 50 800 40 3 2 10 60 0\ncpu0 1 2 3 4 5 6 7 8 9 0\n"
    assert parse_ticks(stat) == Ticks(busy=100 + 50 + 3 + 2 + 10, total=100 + 5 + 50 + 800 + 40 + 3 + 2 + 10)


def test_this_machine_s_processors_tell() -> None:
    seen = ticks()
    assert 0 < seen.busy <= seen.total


@pytest.mark.parametrize(
    ("busy", "wanted", "tried"),
    [
        ((0.2, 0.3, 0.4), 20.0, 3),
        ((0.3, 0.4, 0.9), 8.0, 3),
        ((0.3, 0.8, 0.5), 4.0, 2),  # nothing is tried beyond what was too much
        ((0.95, 0.1, 0.1), 4.0, 1),  # no room at all: as slow as can be
        ((ROOM, ROOM, ROOM), 20.0, 3),
    ],
)
def test_the_pace(busy: tuple[float, ...], wanted: float, tried: int) -> None:
    asked: list[float] = []

    def busy_at(pace: float) -> float:
        asked.append(pace)
        return busy[len(asked) - 1]

    assert sustainable_rate((4.0, 8.0, 20.0), busy_at) == wanted
    assert asked == [4.0, 8.0, 20.0][:tried]
