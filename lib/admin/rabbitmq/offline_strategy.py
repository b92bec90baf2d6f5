"""The strategy ``stop``: everything that speaks to the brokers is stopped once, and comes back with quorum queues."""

from __future__ import annotations

from quorate.lib.admin.rabbitmq import oslo, projects, shell
from quorate.lib.admin.rabbitmq import steps as moves
from quorate.lib.admin.rabbitmq.state import Broker
from quorate.lib.admin.rabbitmq.steps import UNITS, Options, Step


def stop(broker: Broker, vhosts: tuple[str, ...], options: Options) -> tuple[Step, ...]:
    units = " ".join(shell.quote(projects.UNITS[name]) for name in projects.found(broker, vhosts)) or "'openstack-*'"
    clients = sum(number for (vhost, _), number in broker.clients.items() if vhost in vhosts)
    who = ", ".join(f"{user} in {vhost}" for vhost, user in broker.clients if vhost in vhosts) or "nobody just now"
    steps = [
        moves.copy(),
        *moves.flags(broker),
        Step(
            "Write the new settings, and restart nothing yet",
            "Shortly before the next step: a service that restarts meanwhile would ask for quorum queues where classic "
            "ones are, and be refused.",
            where="every host with an OpenStack service, compute nodes too, in each service's configuration file",
            settings=oslo.settings(options.oslo, streams=options.streams),
            check=("grep -rilE '^rabbit_ha_queues *= *true' /etc   # no file",),
            back=("the former lines",),
        ),
        Step(
            "Stop every service that is connected",
            f"There are {clients} connections: {who}. Services that Pacemaker runs are stopped there "
            "(crm resource stop ID), and not by systemd.",
            where="every host with an OpenStack service, compute nodes too",
            commands=(
                f"systemctl list-units --plain --no-legend --state=running {units} | cut -d' ' -f1 > {UNITS}",
                f"xargs systemctl stop < {UNITS}",
            ),
            interrupts="the APIs: nothing can be created, changed or removed. Instances, networks and volumes go on",
            lasts="until the services are started again below: as long as all hosts take to stop and start, "
            "and seconds in between",
            check=("rabbitmqctl --formatter json list_connections vhost user   # none of theirs",),
            back=("the former settings", f"xargs systemctl start < {UNITS}"),
        ),
        *moves.unmirror(broker, vhosts),
        *(moves.fresh(broker, vhost) for vhost in vhosts),
        Step(
            "Start the services",
            "Controllers first, so that the agents and compute nodes find somebody to answer.",
            where="the controllers, then every other host",
            commands=(f"xargs systemctl start < {UNITS}",),
            interrupts="the APIs, until their services answer",
            lasts="the start of the services; the end of the interruption",
            check=(
                *(
                    shell.ctl("--formatter", "json", "list_queues", "--vhost", vhost, "name", "type", "online")
                    for vhost in vhosts
                ),
                "grep -l PRECONDITION_FAILED /var/log/*/*.log   # only what is older",
                "openstack compute service list; openstack network agent list; openstack volume service list",
            ),
            back=("stop them again, and go back from the step before",),
        ),
        moves.rebalance(),
        *moves.upgrade(broker),
    ]
    return tuple(steps)
