"""Rules about the parameters of MySQL Cluster's three resources."""

from __future__ import annotations

import re
from collections.abc import Iterator

from quorate.agents.ndb.config import MAX_GCI, Settings
from quorate.agents.registry import BY_NAME
from quorate.cib.lint.rule import ERROR, WARNING, Context, Violation, rule
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import Primitive
from quorate.lib.ocf.params import parse_time

_LONGEST_GCP_INTERVAL_MS = 200
_MS_PER_YEAR = 365 * 86400 * 1000
_MATCHING = {
    "ndb-data": {"management_port": "port", "port": "data_port", "datadir": "data_datadir"},
    "ndb-sql": {"management_port": "port"},
}
"""For each agent, the parameter of ndb-mgmd that each of its own must equal."""


def _resources(context: Context, agent: str) -> list[Primitive]:
    return [resource for resource in context.cib.services if resource.agent == f"ocf:quorate:{agent}"]


def _effective(resource: Primitive, name: str) -> str:
    default = next(parameter.default for parameter in BY_NAME[resource.type].parameters if parameter.name == name)
    return value(resource.parameters, name) or default or ""


@rule(
    "ndb-checkpoint-interval",
    WARNING,
    "NDB's global checkpoints are too rare or too frequent",
    why="The services commit durably, so each write waits for three global checkpoints. But NDB can count only 2^31 "
    "checkpoints, and must then be restored from a backup.",
    fix="remove gcp_interval from ndb-mgmd, or keep it between 50ms and 200ms",
)
def ndb_checkpoint_interval(context: Context) -> Iterator[Violation]:
    for resource in _resources(context, "ndb-mgmd"):
        option = re.search(r"(?i)\bTimeBetweenGlobalCheckpoints=(\d+)", _effective(resource, "options"))
        try:
            interval = 1000 * parse_time(f"{option[1]}ms" if option else _effective(resource, "gcp_interval"))
        except ValueError:
            continue  # Another rule reports an invalid parameter.
        subject = f"{resource.id}: with a global checkpoint every {interval:g} ms"
        if interval > _LONGEST_GCP_INTERVAL_MS:
            yield Violation(resource.element, f"{subject}, each durable commit takes about {3 * interval / 1000:g} s")
        elif interval < Settings().gcp_interval:
            years = MAX_GCI * interval / _MS_PER_YEAR
            yield Violation(resource.element, f"{subject}, their numbers can run out after {years:.1f} years")


@rule(
    "ndb-parameters-differ",
    ERROR,
    "NDB's resources disagree on a port or a directory",
    why="ndb-mgmd generates the configuration of all nodes. A data or SQL node that expects another does not work.",
    fix="give both parameters the same value",
)
def ndb_parameters_differ(context: Context) -> Iterator[Violation]:
    managers = _resources(context, "ndb-mgmd")
    if len(managers) != 1:
        return
    for agent, names in _MATCHING.items():
        for resource in _resources(context, agent):
            for name, counterpart in names.items():
                own = _effective(resource, name)
                expected = _effective(managers[0], counterpart)
                if own.rstrip("/") != expected.rstrip("/"):
                    text = f"{resource.id} has {name}={own}, but {managers[0].id} has {counterpart}={expected}"
                    yield Violation(resource.element, text)


RULES = (ndb_checkpoint_interval, ndb_parameters_differ)
