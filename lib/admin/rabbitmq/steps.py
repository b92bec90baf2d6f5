"""The parts that every migration is put together from: steps, with their commands for this very cluster."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

from quorate.lib.admin.rabbitmq import oslo, shell
from quorate.lib.admin.rabbitmq.preflight import ARGUMENTS, IGNORED, MIRRORLESS, NEEDED_FLAGS, of_interest
from quorate.lib.admin.rabbitmq.state import Broker, Policy

COPY = "/var/lib/rabbitmq/before-quorum-queues.json"
"""Where Debian's rabbitmqctl, which becomes the user rabbitmq, may write."""
UNITS = "/root/openstack-units"
OURS = "quorate-mirror"
"""The policy that the agent ocf:quorate:rabbitmq keeps, and sets again when somebody else takes it away."""

NOTHING = "nothing"


@dataclass(frozen=True)
class Options:
    """*oslo*: the version of oslo.messaging that the services have; *streams*: one stream for each fanout."""

    oslo: tuple[int, ...]
    streams: bool


@dataclass(frozen=True)
class Step:
    """One step. *commands* are lines for a shell; *where* they are run. *lasts*: how long *interrupts* does."""

    title: str
    why: str
    where: str = "one broker"
    commands: tuple[str, ...] = ()
    settings: tuple[oslo.Setting, ...] = ()
    interrupts: str = NOTHING
    lasts: str = ""
    check: tuple[str, ...] = ()
    back: tuple[str, ...] = ()


def copy() -> Step:
    return Step(
        "Keep a copy of the definitions",
        "The way back needs the users, permissions, policies and durable queues as they are now. (The file holds "
        "password hashes.)",
        commands=(f"rabbitmqctl export_definitions {COPY}", f"chmod 600 {COPY}"),
        check=(f"test -s {COPY}",),
        back=(f"rm {COPY}",),
    )


def flags(broker: Broker) -> tuple[Step, ...]:
    """Enabling what is off; nothing when all is on."""
    told = broker.members.flags
    off = [name for name in NEEDED_FLAGS if told.get(name) == "disabled"]
    off += [name for name, state in told.items() if state == "disabled" and name not in (*off, "khepri_db")]
    if not off:
        return ()
    return (
        Step(
            "Enable the feature flags",
            f"Off are {', '.join(off)}. A flag cannot be disabled again.",
            commands=("rabbitmqctl enable_feature_flag all",),
            lasts="seconds; some flags hold up declarations for a moment",
            check=("rabbitmqctl --formatter json list_feature_flags name state",),
            back=("none: a cluster with a flag enabled keeps it, and loses nothing by it",),
        ),
    )


def translate(policy: Policy) -> Policy | None:
    """*policy* as it is for quorum queues: without mirroring and what they ignore. None if nothing is left of it."""
    definition = {
        key: value
        for key, value in policy.definition.items()
        if not key.startswith("ha-") and key not in (*IGNORED, "max-priority")
    }
    if not definition:
        return None
    # A policy for classic queues would be nobody's now; RabbitMQ before 3.12 knows no finer word than 'queues'.
    apply_to = "queues" if policy.apply_to == "classic_queues" else policy.apply_to
    return replace(policy, definition=definition, apply_to=apply_to)


def make_vhost(broker: Broker, old: str, new: str) -> tuple[str, ...]:
    """The commands that make the vhost *new* with the permissions of *old*, and its policies for quorum queues."""
    lines = [shell.ctl("add_vhost", new)]
    lines += [shell.set_permissions(one, new) for one in broker.permissions if one.vhost == old]
    lines += [shell.set_topic_permissions(one, new) for one in broker.topic_permissions if one.vhost == old]
    for policy in broker.policies:
        kept = translate(policy) if policy.vhost == old else None
        if kept is not None:
            lines.append(shell.set_policy(kept, new, dict(kept.definition), kept.apply_to))
    return tuple(lines)


def unmirror(broker: Broker, vhosts: Iterable[str]) -> tuple[Step, ...]:
    """Taking the mirroring policies away; nothing where there are none."""
    inside = set(vhosts)
    mirroring = [policy for policy in broker.policies if policy.mirrors and policy.vhost in inside]
    if not mirroring:
        return ()
    ours = any(policy.name == OURS for policy in mirroring)
    commands, back = [], []
    if ours:
        commands.append("crm resource param rabbitmq set mirror none")
        back.append("crm resource param rabbitmq set mirror all")
    for policy in mirroring:
        if policy.name == OURS:
            continue
        kept = translate(policy)
        if kept is None:
            commands.append(shell.clear_policy(policy))
        else:
            commands.append(shell.set_policy(kept, policy.vhost, dict(kept.definition), kept.apply_to))
        back.append(shell.set_policy(policy, policy.vhost, dict(policy.definition), policy.apply_to))
    why = "RabbitMQ 4 has no mirroring"
    if ours:
        why += (
            f"; {OURS} is kept by the agent (here under the id rabbitmq), which would set it again: it is told, "
            "at once and without a restart (unless the brokers were probed since their start: see docs/plan.md). Put "
            "`mirror: none` into the topology as well"
        )
    return (
        Step(
            "Take the mirroring policies away",
            f"{why}.",
            commands=tuple(commands),
            check=tuple(shell.ctl("list_policies", "--vhost", name) + "   # no ha-mode" for name in sorted(inside)),
            back=tuple(back),
        ),
    )


def deletable(broker: Broker, vhost: str) -> str:
    """Why the vhost must not be deleted with all that it holds; empty when it may be."""
    if any(one.vhost == vhost for one in broker.parameters):
        return "it has shovels, federations or other parameters"
    kept = [queue.name for queue in broker.queues if queue.vhost == vhost and queue.kind != "classic"]
    if kept:
        return f"it holds queues that are moved already ({kept[0]}{', …' if len(kept) > 1 else ''})"
    foreign = [
        queue.name
        for queue in of_interest(broker)
        if queue.vhost == vhost
        and any(key.removeprefix("x-") not in ARGUMENTS | {"ha-policy", "queue-version"} for key in queue.arguments)
    ]
    return f"the queue {foreign[0]} is not one of oslo.messaging" if foreign else ""


def fresh(broker: Broker, vhost: str) -> Step:
    """Making room for the new queues in *vhost* while nobody is connected."""
    queues = [queue for queue in of_interest(broker) if queue.vhost == vhost]
    reason = (
        "A queue keeps its type, and an exchange its durability, for life: declared anew it would be refused (406)."
    )
    back = (
        shell.ctl("delete_vhost", vhost),
        f"rabbitmqctl import_definitions {COPY}",
    )
    because = deletable(broker, vhost)
    if not because:
        return Step(
            f"Delete and make the vhost {vhost} anew",
            f"{reason} That takes away its {len(queues)} classic queues, with their exchanges and bindings, in one "
            "command; the services declare all of it themselves.",
            commands=(shell.ctl("delete_vhost", vhost), *make_vhost(broker, vhost, vhost)),
            interrupts="whoever is still connected to the vhost is cut off, and messages in it are gone",
            lasts="seconds",
            check=(
                shell.ctl("list_queues", "--vhost", vhost) + "   # none",
                shell.ctl("list_permissions", "--vhost", vhost),
            ),
            back=(*back, "and the old settings on every host"),
        )
    exchanges = [one for one in broker.exchanges if one.vhost == vhost and not one.durable]
    commands = [shell.ctl("delete_queue", "--vhost", vhost, queue.name) for queue in queues]
    commands += [
        f"rabbitmqadmin --vhost={shell.quote(vhost)} delete exchange name={shell.quote(one.name)}" for one in exchanges
    ]
    return Step(
        f"Delete the classic queues of {vhost}",
        f"{reason} The vhost itself stays, as {because}. Exchanges that are not durable go too: there is no "
        "rabbitmqctl command for that, so the management plugin has to be enabled (rabbitmqadmin).",
        commands=tuple(commands),
        interrupts="messages in these queues are gone",
        lasts="seconds",
        check=(shell.ctl("list_queues", "--vhost", vhost, "name", "type") + "   # no classic one of theirs",),
        back=(f"rabbitmqctl import_definitions {COPY}", "and the old settings on every host"),
    )


def rebalance() -> Step:
    return Step(
        "Spread the leaders of the queues",
        "Queues declared by services that all came up through one broker have their leaders there.",
        commands=("rabbitmq-queues rebalance quorum",),
        interrupts="a queue whose leader moves",
        lasts="less than a second each",
        check=(
            "rabbitmqctl --formatter json list_queues name type leader members online   # each with all members online",
            "rabbitmq-diagnostics check_if_node_is_quorum_critical   # on each broker, before it is stopped",
        ),
        back=("none needed: any member may lead",),
    )


def upgrade(broker: Broker) -> tuple[Step, ...]:
    """The upgrade that all of it was for; nothing when it was done."""
    version = broker.members.version
    if not version or version >= MIRRORLESS:
        return ()
    path = [f"3.{minor}" for minor in range(version[1] + 1, 14)] + ["4.0"] if len(version) > 1 else ["4.0"]
    steps = " → ".join(path)
    why = f"One release after the other: {steps}. Each requires the feature flags of the one before."
    if len(path) > 1:
        why += (
            " Where a distribution skips some of these (Debian 12 has 3.10, Debian 13 has 4.0), the members do not "
            "upgrade in place: stop all services and brokers, set the data directories aside, form a new cluster, and "
            "import users, permissions and policies from a copy made now. Services then declare everything anew."
        )
    return (
        Step(
            "Upgrade RabbitMQ, one member after the other",
            why,
            where="each broker in turn",
            commands=(
                "rabbitmqctl enable_feature_flag all",
                "rabbitmq-upgrade await_online_quorum_plus_one",
                "crm node standby NODE",
                "(install the next release)",
                "crm node online NODE",
            ),
            interrupts="the clients of that broker, which connect to the others",
            lasts="seconds for each member; its queues elect another leader",
            check=("rabbitmqctl --formatter json cluster_status   # all running, versions, no alarm",),
            back=(
                "a member does not go back to an older release: take the copy, and a snapshot of the data directory",
            ),
        ),
    )
