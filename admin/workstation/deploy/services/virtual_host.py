"""List and delete the durable queues in the virtual host of the OpenStack services."""

from __future__ import annotations

from dataclasses import dataclass

from quorate.admin.node.rabbitmq.ctl import Ctl, text
from quorate.admin.workstation.deploy.cib import objects
from quorate.admin.workstation.deploy.cluster.pacemaker import LiveState
from quorate.admin.workstation.nodeconfig import rabbitmq
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.agents.rabbitmq.server.cluster_status import is_service_queue
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.cluster.remote import Remote

_DEFAULT_EXCHANGE = "openstack"
"""oslo.messaging's ``control_exchange``, which most projects replace with their own name."""
# This is `rabbitmqctl delete_queue --if-unused --if-empty` for each line of the second argument. That command takes a
# second for each queue, and every hypervisor has several.
_DELETE_IF_IDLE = """
[rabbit_amqqueue:delete(Queue, true, true, <<"quorate">>)
  || Name <- binary:split(_2, <<10>>, [global, trim_all]),
     {ok, Queue} <- [rabbit_amqqueue:lookup(rabbit_misc:r(_1, queue, Name))]].
"""
_QUEUES_PER_COMMAND = 100


@dataclass(frozen=True)
class DurableQueue:
    """A queue that survives a restart of all brokers. A queue that does not answer counts as having messages."""

    name: str
    is_classic: bool
    has_messages: bool = False
    has_consumers: bool = False


class VirtualHost:
    """The services' virtual host, as one running broker shows it. The methods raise Failed."""

    def __init__(self, site: Site, ctl: Ctl) -> None:
        self._ctl = ctl
        self._name = rabbitmq.services_vhost(site.services["rabbitmq"])
        self._exchanges = {_DEFAULT_EXCHANGE, *(each.project for each in site.services.values() if each.project)}

    @classmethod
    def find(cls, site: Site, remote: Remote, live: LiveState) -> VirtualHost | None:
        """Return the virtual host, or None if no broker is running."""
        broker = objects.primitive_of(live.cib, "rabbitmq")
        for instance in live.status.instances:
            if instance.resource == broker and instance.healthy:
                return cls(site, Ctl(Gateway(remote, instance.node)))
        return None

    def durable_queues(self) -> list[DurableQueue]:
        """Return OpenStack's durable queues, sorted by name. Those of other applications are omitted."""
        topics = self._topics()
        rows = self._ctl.rows("list_queues", "--vhost", self._name, "name", "type", "durable", "messages", "consumers")
        found = []
        for row in rows:
            name = text(row, "name")
            if row.get("durable") is True and (name in topics or is_service_queue(name)):
                queue = DurableQueue(
                    name,
                    is_classic=row.get("type") == "classic",
                    has_messages=row.get("messages") != 0,
                    has_consumers=bool(row.get("consumers")),
                )
                found.append(queue)
        return sorted(found, key=lambda queue: queue.name)

    def durable_exchanges(self) -> list[str]:
        """Return the sorted names of OpenStack's durable exchanges."""
        rows = self._ctl.rows("list_exchanges", "--vhost", self._name, "name", "durable")
        return sorted(self._exchanges.intersection(text(row, "name") for row in rows if row.get("durable") is True))

    def delete_idle_classic_queues(self) -> list[str]:
        """Delete the durable classic queues unless one has a message or a consumer.

        Return the names of the queues that prevent the deletion.
        """
        classic = [queue for queue in self.durable_queues() if queue.is_classic]
        in_use = [queue.name for queue in classic if queue.has_messages or queue.has_consumers]
        if in_use:
            return in_use
        for first in range(0, len(classic), _QUEUES_PER_COMMAND):
            # The argument begins with a line break, so that no name can be taken for an option.
            names = "".join(f"\n{queue.name}" for queue in classic[first : first + _QUEUES_PER_COMMAND])
            self._ctl.text("eval", _DELETE_IF_IDLE, self._name, names)
        return [queue.name for queue in self.durable_queues() if queue.is_classic]

    def _topics(self) -> set[str]:
        """Return the queues that are bound to a project's exchange by their own name, as oslo.messaging does it."""
        rows = self._ctl.rows("list_bindings", "--vhost", self._name, "source_name", "destination_name", "routing_key")
        return {
            text(row, "destination_name")
            for row in rows
            if text(row, "source_name") in self._exchanges and row.get("routing_key") == row.get("destination_name")
        }
