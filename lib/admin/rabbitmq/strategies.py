"""The strategy ``new-vhost``: quorum queues in a new vhost beside the old one, to which project after project moves."""

from __future__ import annotations

from quorate.lib.admin.rabbitmq import oslo, projects, shell
from quorate.lib.admin.rabbitmq import steps as moves
from quorate.lib.admin.rabbitmq.state import Broker
from quorate.lib.admin.rabbitmq.steps import Options, Step

DEFAULT_NAME = "openstack"


def new_vhost(broker: Broker, vhosts: tuple[str, ...], options: Options) -> tuple[Step, ...]:
    names = successors(broker, vhosts)
    steps = [
        moves.copy(),
        *moves.flags(broker),
        Step(
            "Make the new vhosts",
            "; ".join(f"{new} takes the place of {old}" for old, new in names.items())
            + ". Permissions are the same; policies the same, without mirroring.",
            commands=tuple(line for old, new in names.items() for line in moves.make_vhost(broker, old, new)),
            check=tuple(shell.ctl("list_permissions", "--vhost", new) for new in names.values()),
            back=tuple(shell.ctl("delete_vhost", new) for new in names.values()),
        ),
    ]
    for old, new in names.items():
        found = projects.found(broker, (old,)) or ("(each project)",)
        steps += [_project(name, old, new, options) for name in found]
    steps.append(
        Step(
            "See that the old vhosts are idle",
            "Whoever is still there was forgotten: another project, or a tool that reads the notifications.",
            commands=tuple(
                shell.ctl("--formatter", "json", "list_queues", "--vhost", old, "name", "consumers", "messages")
                for old in names
            ),
            check=("rabbitmqctl --formatter json list_connections vhost user   # nobody in the old ones",),
            back=("none needed: nothing was changed",),
        )
    )
    steps += moves.unmirror(broker, vhosts)
    return (*steps, _remove(broker, tuple(names)), moves.rebalance(), *moves.upgrade(broker))


def successors(broker: Broker, vhosts: tuple[str, ...]) -> dict[str, str]:
    """A new name for each of *vhosts*, that no vhost has."""
    names: dict[str, str] = {}
    for old in vhosts:
        new = f"{old}-quorum" if old != "/" else DEFAULT_NAME
        while new in (*broker.vhosts, *names.values()):
            new += "-quorum"
        names[old] = new
    return names


def _remove(broker: Broker, old: tuple[str, ...]) -> Step:
    kept = {name: why for name in old if (why := moves.deletable(broker, name))}
    why = "From here on there is no way back but the copy."
    if kept:
        why += " " + "; ".join(f"{name} stays, as {reason}" for name, reason in kept.items()) + ": only its queues go."
    commands = [shell.ctl("delete_vhost", name) for name in old if name not in kept]
    return Step(
        "Remove the old vhosts",
        why,
        commands=(*commands, *(line for name in kept for line in moves.fresh(broker, name).commands)),
        interrupts="whoever is still connected to them",
        lasts="for good",
        check=("rabbitmqctl --formatter json list_vhosts",),
        back=(f"rabbitmqctl import_definitions {moves.COPY}",),
    )


def _project(name: str, old: str, new: str, options: Options) -> Step:
    units = projects.UNITS.get(name, "UNITS")
    path = "" if old == "/" else old
    commands = [f"systemctl restart {shell.quote(units)}"]
    back = ["the former settings", *commands]
    why = "All of its services at once, on every host: those that moved do not hear those that did not."
    if name == "nova":
        why += " A cell's address of the brokers is in the database, and nova-conductor reads it there."
        cell = "nova-manage cell_v2 update_cell --cell_uuid CELL --transport-url URL"
        commands = ["nova-manage cell_v2 list_cells", f"{cell}   # each cell that names {old}", *commands]
        back = ["the former settings", f"{cell}   # the former URL", f"systemctl restart {shell.quote(units)}"]
    if name == "ceilometer":
        why += " Let it listen at both until the last project has moved: transport_url can be given twice."
    address = oslo.Setting(
        "transport_url",
        f"rabbit://…/{shell.url(new)}",
        f"its last part was /{shell.url(path)}; [oslo_messaging_notifications] too, where it has one of its own",
        "DEFAULT",
    )
    return Step(
        f"Move {name} from {old} to {new}",
        why,
        where=f"every host with a service of {name}",
        commands=tuple(commands),
        settings=(address, *oslo.settings(options.oslo, streams=options.streams)),
        interrupts=f"the requests to {name} that are under way, and those of other projects that wait for it",
        lasts=f"the restart of {name}'s services: as long as the slowest host takes",
        check=(
            shell.ctl("--formatter", "json", "list_queues", "--vhost", new, "name", "type", "consumers"),
            f"journalctl --since -10m -u {shell.quote(units)} | grep -c PRECONDITION_FAILED   # 0",
        ),
        back=tuple(back),
    )
