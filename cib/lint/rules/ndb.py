"""Rules about the parameters of MySQL Cluster's three resources."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.agents.ndb.config import DURABLE_GCP_INTERVAL, checkpoint_years, stated_gcp_interval
from quorate.agents.registry import BY_NAME
from quorate.cib.lint.rule import ERROR, WARNING, Context, Violation, rule
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import Primitive

_MATCHING = {
    "ndb-data": {"management_port": "port", "port": "data_port", "datadir": "data_datadir"},
    "ndb-sql": {"management_port": "port"},
}
"""For each agent, a map from its parameters to the parameters of ndb-mgmd that must have the same value."""


def _resources(context: Context, agent: str) -> list[Primitive]:
    return [resource for resource in context.cib.services if resource.agent == f"ocf:quorate:{agent}"]


def _effective(resource: Primitive, name: str) -> str:
    default = next(parameter.default for parameter in BY_NAME[resource.type].parameters if parameter.name == name)
    return value(resource.parameters, name) or default or ""


@rule(
    "ndb-checkpoint-interval",
    WARNING,
    "the time between NDB's global checkpoints is not stated or too short",
    why="A durable commit waits for three global checkpoints. But NDB can count only 2^31 of them, and must then be "
    "restored from a backup. Without a stated time, each node keeps its previous one, and a new node takes 1s.",
    fix="set gcp_interval of ndb-mgmd to 50ms if the services commit durably, and otherwise to 1s",
)
def ndb_checkpoint_interval(context: Context) -> Iterator[Violation]:
    for resource in _resources(context, "ndb-mgmd"):
        given = {name: value(resource.parameters, name) or "" for name in ("gcp_interval", "options")}
        interval = stated_gcp_interval(given)
        if interval is None and not given["gcp_interval"]:
            yield Violation(resource.element, f"{resource.id} has no gcp_interval, so its nodes can differ")
        elif interval is not None and interval < DURABLE_GCP_INTERVAL:
            yield Violation(
                resource.element,
                f"{resource.id}: with a global checkpoint every {interval} ms, their numbers can run out after "
                f"{checkpoint_years(interval):.1f} years",
            )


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
