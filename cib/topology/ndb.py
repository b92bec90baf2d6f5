"""The key ``config.ndb-commits``, and the time between global checkpoints that follows from it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from quorate.agents.ndb.config import DURABLE_GCP_INTERVAL, NdbSettings, checkpoint_years, stated_gcp_interval
from quorate.cib.formats import duration
from quorate.cib.formats.yaml_source import Entry
from quorate.cib.topology.model import Config, NdbCommits, Service

KEY = "ndb-commits"
SERVICES = ("ndb-mgmd", "ndb-data", "ndb-sql")
_CHOICES = (
    "'replicated' (fast, but a failure of the whole database can lose the last seconds) or 'durable' (each commit "
    "waits for the disks, but NDB stops after 3.4 years)"
)
# The time between global checkpoints for each kind of commit, in milliseconds.
_INTERVALS = {NdbCommits.REPLICATED: NdbSettings().gcp_interval, NdbCommits.DURABLE: DURABLE_GCP_INTERVAL}
_LONGEST_DURABLE_INTERVAL = 200


def read_commits(entry: Entry) -> NdbCommits:
    """Return the value of ``config.ndb-commits``. Raises Problem."""
    try:
        return NdbCommits(entry.string(_CHOICES))
    except ValueError:
        raise entry.place.problem(f"must be {_CHOICES}, not {entry.text!r}") from None


def require_commits(items: Mapping[str, Entry], config: Config) -> None:
    """Raise Problem if the topology with the sections *items* has MySQL Cluster, but no ``config.ndb-commits``."""
    if "config" in items and KEY in items["config"].items:
        return
    message = f"MySQL Cluster needs the key config.{KEY}: choose {_CHOICES}"
    for name in SERVICES:
        if name in items["services"].items:
            raise items["services"].items[name].place.problem(message)
        if name in config.other_services:
            raise items["config"].place.problem(message)


def unused_key_warnings(items: Mapping[str, Entry], config: Config) -> Iterator[str]:
    """Warn if the topology with the sections *items* has ``config.ndb-commits``, but not MySQL Cluster."""
    has_ndb = any(name in items["services"].items or name in config.other_services for name in SERVICES)
    if "config" in items and KEY in items["config"].items and not has_ndb:
        yield f"{items['config'].items[KEY].place}: has no effect without MySQL Cluster; remove it"


def with_gcp_interval(service: Service, commits: NdbCommits) -> Service:
    """Set ndb-mgmd's ``gcp_interval`` to suit *commits*, unless the topology sets that parameter.

    Without the parameter, ndb-mgmd would keep its previous interval.
    """
    if service.name != "ndb-mgmd" or "gcp_interval" in dict(service.parameters):
        return service
    return replace(service, parameters=(*service.parameters, ("gcp_interval", duration.canonical(_INTERVALS[commits]))))


def suitable_commits(parameters: Mapping[str, str]) -> NdbCommits:
    """Return the kind of commit that suits the *parameters* of ndb-mgmd.

    Without ``gcp_interval``, durable commits are the safe choice.
    """
    interval = stated_gcp_interval(parameters) or DURABLE_GCP_INTERVAL
    return NdbCommits.REPLICATED if interval > _LONGEST_DURABLE_INTERVAL else NdbCommits.DURABLE


def interval_warnings(entry: Entry, services: tuple[Service, ...], commits: NdbCommits) -> Iterator[str]:
    """Warn if the section ``services`` in *entry* states a ``gcp_interval`` that does not suit *commits*."""
    parameters = next((dict(service.parameters) for service in services if service.name == "ndb-mgmd"), {})
    interval = stated_gcp_interval(parameters)
    if interval is None or suitable_commits(parameters) == commits:
        return
    if commits == NdbCommits.DURABLE:
        cost = f"each durable commit takes about {3 * interval / 1000:g} s"
    else:
        cost = f"NDB can stop after {checkpoint_years(interval):.1f} years"
    yield f"{entry.items['ndb-mgmd'].place}: with a global checkpoint every {interval} ms, {cost}; remove that setting"
