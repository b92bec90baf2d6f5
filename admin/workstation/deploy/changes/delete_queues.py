"""Delete OpenStack's empty classic queues, so that its services can declare quorum queues with the same names."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.admin.workstation.deploy.cib import objects
from quorate.admin.workstation.deploy.cluster.pacemaker import LiveState
from quorate.admin.workstation.deploy.compare import queues
from quorate.admin.workstation.deploy.context import Context
from quorate.admin.workstation.deploy.services.virtual_host import VirtualHost
from quorate.admin.workstation.deploy.steps import Step, outage_interruption
from quorate.agents.rabbitmq.server.cluster_status import abbreviate
from quorate.lib.errors import Failed


def steps(context: Context, live: LiveState) -> Iterator[Step]:
    """Yield the step that deletes the empty classic queues. No message is lost.

    The step comes before the outage, because it needs running brokers.
    """
    session = context.session
    diff = context.diff
    if not diff.classic_queues:
        return
    virtual_host = VirtualHost.find(session.site, session.cluster.remote, live)
    assert virtual_host is not None, "the queues were listed by a running broker"
    openstack = {objects.primitive_of(live.cib, name) for name, each in session.site.services.items() if each.project}
    clients = sorted(openstack.intersection(diff.outages))

    def delete() -> None:
        try:
            session.pacemaker.hold(clients)
            remaining = virtual_host.delete_idle_classic_queues()
            if remaining:
                raise Failed(
                    f"the queue {abbreviate(remaining)} still has messages or a consumer, so the type of the queues "
                    f"was not changed, and the services are starting again. See {queues.GUIDE}"
                )
        except (Failed, KeyboardInterrupt):
            # Start the services again. They still have their old configuration, so they recreate the deleted queues.
            session.pacemaker.release()
            raise

    yield Step(
        f"Stop {', '.join(clients)} on all nodes, and delete the empty classic queues",
        delete,
        details=[abbreviate(list(diff.classic_queues))],
        interruption=outage_interruption(dict.fromkeys(clients, queues.CAUSE)),
    )
