"""Choose the type of OpenStack's queues, and recognise a change of it.

A client cannot declare a queue that exists with another type. OpenStack's classic queues and their exchanges are not
durable, so RabbitMQ forgets them once all brokers have stopped. A durable queue is left for the operator to delete.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from quorate.admin.workstation.deploy.nodes.survey import Facts, simple_options
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.secrets import BROKER_VERSION
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.agents.rabbitmq.server.cluster_status import MIRRORING_REMOVED_IN, abbreviate, is_service_queue
from quorate.lib.errors import Problem

GUIDE = "the guide 'Migrate to quorum queues'"
CAUSE = f"the type of OpenStack's queues changes (first stop the hypervisors' services, as in {GUIDE})"
_TYPE_OPTIONS = ("rabbit_quorum_queue", "rabbit_transient_quorum_queue", "rabbit_stream_fanout")


def with_broker_version(site: Site, secrets: Mapping[str, bytes], facts: Mapping[str, Facts]) -> dict[str, bytes]:
    """Return the site's *secrets* with the version of RabbitMQ that the machines have, or will get from Debian."""

    def major(machine: Facts) -> int:
        installed = re.match(r"(?:\d+:)?(\d{1,3})\.", machine.broker_version)
        if installed:
            return int(installed[1])
        return 3 if machine.system == "debian 12" else 4

    hosts = site.services["rabbitmq"].hosts if "rabbitmq" in site.services else {}
    version = max((major(machine) for name, machine in facts.items() if name in hosts), default=0)
    others = {name: value for name, value in secrets.items() if name != BROKER_VERSION}
    return others | ({BROKER_VERSION: b"%d\n" % version} if version >= MIRRORING_REMOVED_IN[0] else {})


def _type_options(options: Mapping[str, str]) -> set[str]:
    return {name for name in _TYPE_OPTIONS if options.get(name) == "true"}


def changed_files(facts: Facts, files: Sequence[ConfigFile]) -> list[ConfigFile]:
    """Return those of a machine's rendered *files* that would make its services declare another type of queue."""
    installed = {path: _type_options(options) for path, options in facts.options.items()}
    present = (file for file in files if file.path in installed)
    return [file for file in present if installed[file.path] != _type_options(simple_options(file.content))]


def require_no_obstacle(rows: Sequence[Mapping[str, object]], file: ConfigFile) -> None:
    """Raise Problem if the ``list_queues`` *rows* have a durable queue that the new *file* declares differently."""
    wants_classic = "rabbit_quorum_queue" not in _type_options(simple_options(file.content))
    durable = [row for row in rows if row.get("durable") is True and is_service_queue(str(row.get("name")))]
    if names := sorted(str(row.get("name")) for row in durable if (row.get("type") == "classic") != wants_classic):
        raise Problem(
            f"the type of OpenStack's queues changes, but the queue {abbreviate(names)} would outlast that with the "
            f"old type, so nothing was changed. See 'Delete durable queues' in {GUIDE}"
        )
