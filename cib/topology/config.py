"""Read the ``config`` section of a topology: settings for the services' own configuration files."""

from __future__ import annotations

import os.path
import re
from collections.abc import Iterator
from pathlib import Path

from quorate.cib.formats.yaml_source import Entry, suggest
from quorate.cib.topology import keys, ndb
from quorate.cib.topology.model import SERVICE_NAMES, Config
from quorate.cib.topology.names import parameter_name, plain_value, section_name
from quorate.lib.redact import is_secret

_NOVA_PURGE = "nova-purge-days"
_MAY_BE_EMPTY = ("openstack", "galera")
"""The sections in whose files an empty value clears an option's default."""


def read_config(entry: Entry) -> Config:
    """Return the settings. Only the services know which options exist, so just their syntax is checked.

    Raises:
        Problem: A name or value is malformed, or a value is a secret.
    """
    items = dict(keys.CONFIG.read(entry))
    archive = _path(items.pop("ndb-archive")) if "ndb-archive" in items else ""
    commits = ndb.read_commits(items.pop(ndb.KEY)) if ndb.KEY in items else Config().ndb_commits
    purge_days = _days(items.pop(_NOVA_PURGE)) if _NOVA_PURGE in items else 0
    others = items.pop("other-services").sequence("a list of services") if "other-services" in items else ()
    for item in others:
        if item.string("the name of a service") not in SERVICE_NAMES:
            raise item.place.problem(f"unknown service {item.text!r}{suggest(item.text, SERVICE_NAMES)}")
    queues = items.pop("queues", None)
    if queues is not None and queues.string("a queue type") not in keys.QUEUE_TYPES:
        raise queues.place.problem(f"must be {' or '.join(keys.QUEUE_TYPES)}, not {queues.text!r}")
    settings = [
        setting for key, item in items.items() for setting in _settings(item, (key,), 3 if key == "openstack" else 1)
    ]
    return Config(
        settings=tuple(settings),
        other_services=tuple(item.text for item in others),
        queues="" if queues is None else queues.text,
        ndb_archive=archive,
        ndb_commits=commits,
        nova_purge_days=purge_days,
    )


def check_nova_purge(items: dict[str, Entry], config: Config) -> None:
    """Raise Problem if the topology with the top-level *items* schedules a purge that no node would run."""
    if config.nova_purge_days and "nova-api" not in items["services"].items:
        place = items["config"].items[_NOVA_PURGE].place
        raise place.problem("needs nova-api under 'services', because it runs on the nodes of that service")


def _days(entry: Entry) -> int:
    text = entry.scalar("a number of days")
    if re.fullmatch(r"[1-9][0-9]{0,3}", text) is None:
        raise entry.place.problem(f"must be a number of days from 1 to 9999, not {text!r}; remove it to purge nothing")
    return int(text)


def _path(entry: Entry) -> str:
    return str(Path(entry.place.file).parent / os.path.expanduser(entry.string("a file name")))


def _settings(entry: Entry, path: tuple[str, ...], depth: int) -> Iterator[tuple[tuple[str, ...], str]]:
    if depth:
        read_name = section_name if depth == 2 else parameter_name
        for key, item in entry.mapping().items():
            yield from _settings(item, (*path, read_name(item, key)), depth - 1)
        return
    is_empty = path[0] in _MAY_BE_EMPTY and not entry.scalar()
    value = "" if is_empty else plain_value(entry)
    # In Corosync, "token" means a packet and not a secret. Options such as token_retransmit are times and counts.
    is_about_totem = path[0] == "corosync" and path[-1].startswith("token")
    if not is_about_totem and is_secret(path[-1], value):
        raise entry.place.problem("is a secret; keep it in the secrets directory or in a file of your own on the nodes")
    if path[0] == "rabbitmq-env" and re.fullmatch(r"[A-Z][A-Z0-9_]*", path[-1]) is None:
        raise entry.place.problem("is not a variable name: use upper-case letters, digits and '_'")
    yield path, value
