"""Brings the virtual hosts' policy and default queue type to what the parameters say; what is so already is left."""

from __future__ import annotations

from quorate.agents.rabbitmq.ctl import NO_DATA, USAGE, ControlError
from quorate.agents.rabbitmq.parameters import UNSET
from quorate.agents.rabbitmq.policies import (
    CLEAR,
    KEEP,
    NAME,
    PRIORITY,
    WITHOUT_MIRRORS,
    overriding_without_mirrors,
    release,
    step,
    wanted,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.rabbitmq.agent import RabbitMQ
    from quorate.agents.rabbitmq.ctl import Control


def apply(agent: RabbitMQ, control: Control, known: tuple[int, int] = (0, 0)) -> list[str]:
    """What could not be brought about, in phrases for the operator. *known* is the broker's release, if it was asked.

    Raises ControlError where the broker refuses what it should know, or does not answer.
    """
    complaints = []
    for vhost in agent.vhosts():
        try:
            _mirror(agent, control, vhost, known)
        except ControlError as error:
            if error.status != NO_DATA:
                raise
            complaints.append(f"there is no virtual host '{vhost}' (parameter vhosts)")
    if agent.params.text("default_queue_type") != UNSET:
        complaints += _default_type(agent, control)
    return complaints


def renew(agent: RabbitMQ, control: Control, vhost: str) -> None:
    """Set our policy anew, so that RabbitMQ looks at the mirrors of its queues. Raises ControlError.

    It does so only for a policy that changes: one says for a moment what is so anyway.
    """
    p = agent.params
    definition = wanted(p.text("mirror"), p.number("mirror_count"), p.text("mirror_sync"))
    if definition is not None:
        for more in ({"ha-sync-batch-size": 4096}, {}):
            _set(control, vhost, p.text("mirror_pattern"), {**definition, **more})


def _set(control: Control, vhost: str, pattern: str, definition: dict[str, object]) -> None:
    import json

    text = json.dumps(definition, sort_keys=True)
    control.text("set_policy", "--vhost", vhost, "--apply-to", "queues", f"--priority={PRIORITY}", NAME, pattern, text)


def _mirror(agent: RabbitMQ, control: Control, vhost: str, known: tuple[int, int]) -> None:
    p = agent.params
    pattern = p.text("mirror_pattern")
    definition = wanted(p.text("mirror"), p.number("mirror_count"), p.text("mirror_sync"))
    if definition is not None and known >= WITHOUT_MIRRORS:
        # Said when it was asked for, by the start or the reload.
        return
    policies = control.rows("list_policies", "--vhost", vhost)
    todo = step(policies, pattern, definition)
    where = "" if vhost == "/" else f" in the virtual host {vhost}"
    if definition is not None and (others := overriding_without_mirrors(policies)):
        agent.log.warning(
            f"Classic queues that match policy {', '.join(others)}{where} are not mirrored: it takes precedence over "
            f"{NAME}. Add ha-mode to its definition to mirror them"
        )
    if todo == KEEP or not agent.may_change(f"update policy {NAME}"):
        return
    if definition is None or todo == CLEAR:
        control.text("clear_policy", "--vhost", vhost, NAME)
        agent.log.info(f"policy {NAME}{where} is taken away")
        return
    try:
        _set(control, vhost, pattern, definition)
    except ControlError as error:
        if error.status == NO_DATA:
            raise
        running = release(control.facts("cluster_status"), agent.broker(agent.node()))
        if running < WITHOUT_MIRRORS:
            raise
        agent.log.warning(
            f"RabbitMQ {running[0]}.{running[1]} has no mirrored queues: mirror={p.text('mirror')} does nothing there, "
            "mirror=none says so; what must survive a node belongs in quorum queues"
        )
        return
    agent.log.info(f"policy {NAME}{where} mirrors the queues {pattern} ({p.text('mirror')})")


def _default_type(agent: RabbitMQ, control: Control) -> list[str]:
    """Give the virtual hosts the default queue type. It is for queues that are declared from now on."""
    kind = agent.params.text("default_queue_type")
    try:
        listed = control.rows("list_vhosts", "name", "default_queue_type")
    except ControlError as error:
        if error.status != USAGE:
            raise
        return ["this release of RabbitMQ knows no default queue type (parameter default_queue_type)"]
    complaints = []
    for row in listed:
        vhost, has = str(row.get("name")), str(row.get("default_queue_type"))
        # Of a virtual host that was never told, the type is classic.
        if vhost not in agent.vhosts() or has == kind or (kind == "classic" and has in ("undefined", "None", "")):
            continue
        if not agent.may_change("set the default queue type"):
            break
        try:
            control.text("update_vhost_metadata", vhost, "--default-queue-type", kind)
        except ControlError as error:
            if error.status != USAGE:
                raise
            complaints.append(
                f"the default queue type of the virtual host '{vhost}' cannot be changed to {kind}: this release of "
                "RabbitMQ sets it only when a virtual host is made"
            )
            continue
        agent.log.info(f"the default queue type of the virtual host {vhost} is {kind} now")
    return complaints
