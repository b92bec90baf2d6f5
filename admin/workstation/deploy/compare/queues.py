"""Choose the type of OpenStack's queues, and recognise a change of it.

A client cannot declare a queue that exists with another type. RabbitMQ forgets the transient queues and exchanges once
all brokers have stopped. Durable classic queues are deleted while they are empty. The operator deletes the rest.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from quorate.admin.workstation.deploy.nodes.survey import Facts, simple_options
from quorate.admin.workstation.deploy.services.virtual_host import DurableQueue
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.secrets import ANY_BROKER, BROKER_VERSION
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.agents.rabbitmq.server.cluster_status import MIRRORING_REMOVED_IN, abbreviate
from quorate.lib.errors import Problem

GUIDE = "the guide 'Migrate to quorum queues'"
CAUSE = f"the type of OpenStack's queues changes (first stop the hypervisors' services, as in {GUIDE})"
_TYPE_OPTIONS = ("amqp_durable_queues", "rabbit_quorum_queue", "rabbit_transient_quorum_queue", "rabbit_stream_fanout")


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
    # Let the broker's version choose the queue type only if no machine has rendered files yet. If such files were
    # installed by hand, their queues exist and keep their type.
    if not any(options for machine in facts.values() for options in machine.options.values()):
        others.pop(ANY_BROKER, None)
    return others | ({BROKER_VERSION: b"%d\n" % version} if version >= MIRRORING_REMOVED_IN[0] else {})


def _type_options(options: Mapping[str, str]) -> set[str]:
    enabled = {name for name in _TYPE_OPTIONS if options.get(name) == "true"}
    if "rabbit_quorum_queue" in enabled:
        enabled.add("amqp_durable_queues")
    return enabled


def changed_files(facts: Facts, files: Sequence[ConfigFile]) -> list[ConfigFile]:
    """Return those of a machine's rendered *files* that would make its services declare another type of queue."""
    installed = {path: _type_options(options) for path, options in facts.options.items()}
    present = (file for file in files if file.path in installed)
    return [file for file in present if installed[file.path] != _type_options(simple_options(file.content))]


def to_delete(durable: Sequence[DurableQueue], file: ConfigFile) -> tuple[str, ...]:
    """Return the names of the classic queues among *durable* that the new *file* declares as quorum queues.

    Raises Problem if one has messages that nobody consumes, or if *file* declares another of them differently.
    """
    options = _type_options(simple_options(file.content))
    if "rabbit_quorum_queue" in options:
        classic = [queue for queue in durable if queue.is_classic]
        unconsumed = [queue.name for queue in classic if queue.has_messages and not queue.has_consumers]
        if unconsumed:
            raise Problem(
                f"the type of OpenStack's queues changes, but the queue {abbreviate(unconsumed)} has messages and no "
                "consumer, so nothing was changed. Start its consumer, or discard them with `rabbitmqctl purge_queue`"
            )
        return tuple(queue.name for queue in classic)
    # Only classic queues are deleted, because RabbitMQ does not support --if-empty for quorum queues.
    obstacles = [queue.name for queue in durable if not (queue.is_classic and "amqp_durable_queues" in options)]
    if obstacles:
        raise Problem(
            f"the type of OpenStack's queues changes, but the queue {abbreviate(obstacles)} would outlast that with "
            f"the old type, so nothing was changed. See 'Delete durable queues' in {GUIDE}"
        )
    return ()


def require_usable_exchanges(durable: Sequence[str], file: ConfigFile) -> None:
    """Raise Problem if the new *file* declares the *durable* exchanges as transient."""
    if durable and "amqp_durable_queues" not in _type_options(simple_options(file.content)):
        raise Problem(
            f"OpenStack's queues become transient, but the exchange {abbreviate(durable)} would stay durable, so "
            f"nothing was changed. See 'Delete durable queues' in {GUIDE}"
        )
