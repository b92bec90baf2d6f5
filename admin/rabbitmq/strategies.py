"""The migration strategies. Each returns the ordered steps for the given vhosts."""

from __future__ import annotations

import shlex
from urllib.parse import quote

from quorate.admin.rabbitmq import oslo, projects, shell, steps
from quorate.admin.rabbitmq.state import Broker
from quorate.admin.rabbitmq.steps import Options, Step

DEFAULT_NEW_VHOST = "openstack"
# Records which units were stopped, so that the same ones are started again.
UNITS_FILE = "/root/openstack-units"


def new_vhost(broker: Broker, vhosts: tuple[str, ...], options: Options) -> tuple[Step, ...]:
    """Create new vhosts for the quorum queues, and move the projects there one at a time."""
    names = _new_vhost_names(broker, vhosts)
    sequence = [
        steps.back_up_definitions(),
        *steps.enable_feature_flags(broker),
        Step(
            "Create the new vhosts",
            "; ".join(f"{new} replaces {old}" for old, new in names.items())
            + ". Permissions and policies are copied, except for mirroring.",
            commands=tuple(
                line for old, new in names.items() for line in steps.create_vhost_commands(broker, old, new)
            ),
            check=tuple(shell.ctl("list_permissions", "--vhost", new) for new in names.values()),
            rollback=tuple(shell.ctl("delete_vhost", new) for new in names.values()),
        ),
    ]
    for old, new in names.items():
        found = projects.detect(broker, (old,)) or ("(each project)",)
        sequence += [_move_project(name, old, new, options) for name in found]
    sequence.append(
        Step(
            "Verify that the old vhosts are idle",
            "Any remaining client has been overlooked, such as another project or a notification consumer.",
            commands=tuple(
                shell.ctl("--formatter", "json", "list_queues", "--vhost", old, "name", "consumers", "messages")
                for old in names
            ),
            check=("rabbitmqctl --formatter json list_connections vhost user   # expect none in the old vhosts",),
            rollback=("none needed: nothing was changed",),
        )
    )
    sequence += steps.remove_mirroring(broker, vhosts)
    return (*sequence, _remove_old_vhosts(broker, tuple(names)), steps.rebalance(), *steps.upgrade(broker))


def _new_vhost_names(broker: Broker, vhosts: tuple[str, ...]) -> dict[str, str]:
    """Map each of *vhosts* to an unused name."""
    names: dict[str, str] = {}
    for old in vhosts:
        new = f"{old}-quorum" if old != "/" else DEFAULT_NEW_VHOST
        while new in (*broker.vhosts, *names.values()):
            new += "-quorum"
        names[old] = new
    return names


def _remove_old_vhosts(broker: Broker, old: tuple[str, ...]) -> Step:
    kept = {name: reason for name in old if (reason := steps.reason_to_keep_vhost(broker, name))}
    reason = "After this step, the only rollback is to restore the backup."
    for name, cause in kept.items():
        reason += f" In {name}, only the queues are deleted, because {cause}."
    commands = [shell.ctl("delete_vhost", name) for name in old if name not in kept]
    return Step(
        "Remove the old vhosts",
        reason,
        commands=(*commands, *(line for name in kept for line in steps.delete_classic_queues(broker, name).commands)),
        impact="any remaining clients are disconnected",
        duration="permanent",
        check=("rabbitmqctl --formatter json list_vhosts",),
        rollback=(f"rabbitmqctl import_definitions {steps.BACKUP_FILE}",),
    )


def _move_project(name: str, old: str, new: str, options: Options) -> Step:
    units = projects.UNITS.get(name, "UNITS")
    path = "" if old == "/" else old
    commands = [f"systemctl restart {shlex.quote(units)}"]
    rollback = ["restore the previous settings", *commands]
    reason = "Restart all its services on all hosts together: services in different vhosts cannot communicate."
    if name == "nova":
        reason += " Also update each cell's transport URL, which nova-conductor reads from the database."
        cell = "nova-manage cell_v2 update_cell --cell_uuid CELL --transport-url URL"
        commands = ["nova-manage cell_v2 list_cells", f"{cell}   # each cell that uses {old}", *commands]
        rollback = [
            "restore the previous settings",
            f"{cell}   # the former URL",
            f"systemctl restart {shlex.quote(units)}",
        ]
    if name == "ceilometer":
        reason += " Keep it listening on both vhosts until the last project has moved: specify transport_url twice."
    address = oslo.Setting(
        "transport_url",
        f"rabbit://…/{quote(new, safe='')}",
        f"replaces the path /{quote(path, safe='')}; also change it in [oslo_messaging_notifications] if set there",
        "DEFAULT",
    )
    return Step(
        f"Move {name} from {old} to {new}",
        reason,
        where=f"every host with a service of {name}",
        commands=tuple(commands),
        settings=(address, *oslo.settings(options.oslo, streams=options.streams)),
        impact=f"requests in progress in {name} are interrupted, as are those of other projects that depend on it",
        duration=f"the restart of {name}'s services: as long as the slowest host takes",
        check=(
            shell.ctl("--formatter", "json", "list_queues", "--vhost", new, "name", "type", "consumers"),
            f"journalctl --since -10m -u {shlex.quote(units)} | grep -c PRECONDITION_FAILED   # expect 0",
        ),
        rollback=tuple(rollback),
    )


def stop(broker: Broker, vhosts: tuple[str, ...], options: Options) -> tuple[Step, ...]:
    """Stop all services, delete the classic queues, and start the services with quorum queues."""
    units = " ".join(shlex.quote(projects.UNITS[name]) for name in projects.detect(broker, vhosts)) or "'openstack-*'"
    clients = sum(number for (vhost, _), number in broker.clients.items() if vhost in vhosts)
    users = ", ".join(f"{user} in {vhost}" for vhost, user in broker.clients if vhost in vhosts) or "no users"
    sequence = [
        steps.back_up_definitions(),
        *steps.enable_feature_flags(broker),
        Step(
            "Write the new settings without restarting",
            "Do this just before the next step. A service that restarts in between cannot declare its quorum queues, "
            "because the classic queues still exist.",
            where="every host with an OpenStack service, compute nodes too, in each service's configuration file",
            settings=oslo.settings(options.oslo, streams=options.streams),
            check=("grep -rilE '^rabbit_ha_queues *= *true' /etc   # expect no files",),
            rollback=("restore the previous settings",),
        ),
        Step(
            "Stop all connected services",
            f"There are {clients} connections: {users}. Stop Pacemaker-managed services with `crm resource stop ID` "
            "instead of systemctl.",
            where="every host with an OpenStack service, compute nodes too",
            commands=(
                f"systemctl list-units --plain --no-legend --state=running {units} | cut -d' ' -f1 > {UNITS_FILE}",
                f"xargs systemctl stop < {UNITS_FILE}",
            ),
            impact="the APIs are unavailable; instances, networks and volumes keep running",
            duration="until the services are started below: the time to stop and start them, plus a few seconds",
            check=("rabbitmqctl --formatter json list_connections vhost user   # expect no OpenStack users",),
            rollback=("restore the previous settings", f"xargs systemctl start < {UNITS_FILE}"),
        ),
        *steps.remove_mirroring(broker, vhosts),
        *(steps.delete_classic_queues(broker, vhost) for vhost in vhosts),
        Step(
            "Start the services",
            "Start the controllers first, because agents and compute nodes depend on them.",
            where="the controllers, then every other host",
            commands=(f"xargs systemctl start < {UNITS_FILE}",),
            impact="the APIs remain unavailable until their services are ready",
            duration="the services' startup time",
            check=(
                *(
                    shell.ctl("--formatter", "json", "list_queues", "--vhost", vhost, "name", "type", "online")
                    for vhost in vhosts
                ),
                "grep -l PRECONDITION_FAILED /var/log/*/*.log   # expect no new errors",
                "openstack compute service list; openstack network agent list; openstack volume service list",
            ),
            rollback=("stop the services again, then roll back the previous steps",),
        ),
        steps.rebalance(),
        *steps.upgrade(broker),
    ]
    return tuple(sequence)
