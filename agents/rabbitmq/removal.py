"""Remove absent members from the RabbitMQ cluster, and let a new or removed node join.

These functions run during a start and raise OcfError if a command fails.
"""

from __future__ import annotations

import re

from quorate.agents.rabbitmq.queues import policies, queue_repair
from quorate.agents.rabbitmq.server.broker import Broker
from quorate.agents.rabbitmq.server.cluster_status import (
    abbreviate,
    exists_only_on,
    is_probe_queue,
    is_stream_without,
    members_of,
    string_list,
)
from quorate.agents.rabbitmq.server.ctl import ControlError
from quorate.lib.rc import ERR_GENERIC, OcfError

# Seconds for the command that clears Mnesia's master nodes.
CLEAR_TIMEOUT = 15.0
_CLEAR_MASTER_NODES = "yes = mnesia:system_info(is_running), ok = mnesia:set_master_nodes([]), mnesia:dump_log()."


def forget_absent(broker: Broker, absent: tuple[str, ...]) -> None:
    """Remove the *absent* nodes from the stopped broker's database, so that it boots without them."""
    control = broker.control()
    membership = broker.membership()
    members = broker.data_directory().members()
    for node in absent:
        if broker.name_of(node) not in members and node not in membership.absent_from(members):
            raise OcfError(
                ERR_GENERIC,
                f"RabbitMQ node name of absent peer {node} is unknown: bring it back, or see the troubleshooting guide",
            )
        broker.log.warning(f"start: removing absent member {node}; messages stored only there remain on its disk")
        try:
            control.text("forget_cluster_node", "--offline", broker.name_of(node))
        except ControlError as error:
            if "not_a_cluster_node" not in error.reason:
                raise
            # An earlier start removed the node, but was interrupted.
            control.text("force_boot")
        membership.record_removal(node)


def clear_master_nodes(broker: Broker) -> None:
    """Let the local Mnesia, which must be running, load its tables from any peer. A failure is only logged.

    A broker that was down while a member was removed deletes its schema, and copies a peer's. Mnesia then makes the
    other members the master nodes of its tables. That is meant for one boot, but is saved with the decision table:
    see ``temp_set_master_nodes`` in https://github.com/erlang/otp/blob/OTP-25.2.3/lib/mnesia/src/mnesia_dumper.erl.
    From then on the broker ignores members that join later, and two such brokers can wait for each other forever.
    RabbitMQ has no command for this, so without ``inject_code`` it is left to the operator.
    """
    if not broker.params.flag("inject_code"):
        broker.log.warning(
            "start: inject_code is false, so Mnesia keeps its master nodes, and a boot may wait for them. "
            f"To clear them, run: rabbitmqctl eval '{_CLEAR_MASTER_NODES}'"
        )
        return
    try:
        broker.control(broker.deadline().within(CLEAR_TIMEOUT)).text("eval", _CLEAR_MASTER_NODES)
    except ControlError as error:
        broker.log.warning(f"start: cannot clear Mnesia's master nodes: {error.reason}")
    else:
        broker.log.info("start: cleared Mnesia's master nodes, so that any peer can supply the tables")


def is_member_according_to(broker: Broker, peer: str) -> bool | None:
    """Return whether the running broker on *peer* lists the local broker as a member.

    Return None if its cluster lacks a running majority and so has no authority, as after a manual reset.
    """
    status = broker.control().mapping("cluster_status", "--node", broker.name_of(peer))
    members = members_of(status)
    expected = [broker.name_of(node) for node in broker.peers()]
    running = [name for name in string_list(status.get("running_nodes")) if name in expected]
    if 2 * len(running) <= len(expected) or broker.name_of(peer) not in members:
        return None
    return broker.name() in members


def queues_only_here(broker: Broker, peer: str) -> list[str]:
    """Return the names of the queues that the running *peer* knows, and that only the stopped local broker has."""
    control = broker.control()
    via_peer = ("--node", broker.name_of(peer))
    return [
        str(row.get("name"))
        for vhost in control.rows("list_vhosts", "name", *via_peer)
        for row in control.rows("list_queues", "--vhost", str(vhost.get("name")), "name", "state", "members", *via_peer)
        if exists_only_on(row, broker.name())
    ]


def require_nothing_to_lose(broker: Broker, peer: str) -> None:
    """Raise OcfError if joining *peer* as a new member would give up queues whose messages may still exist.

    An empty data directory does not prove that they are lost: its volume may not be mounted. If the agent's files in
    the home directory are gone too, the node has a new disk or was rebuilt.
    """
    has_database = broker.data_directory().has_database() and not broker.state.joining.exists()
    if (has_database or broker.last_database()) and (queues := queues_only_here(broker, peer)):
        cause = "This node is recorded as removed" if has_database else "Empty data directory: mount it"
        raise broker.needs_rebuild(f"{cause}; no peer has queue {abbreviate(queues)}", certain=False)


def prepare_join_as_new(broker: Broker, peer: str) -> None:
    """Have the running *peer* drop this node's old replicas and membership, then move the data directory aside."""
    empty = not broker.data_directory().has_database() or broker.state.joining.exists()
    me = broker.name()
    control = broker.control()
    via_peer = ("--node", broker.name_of(peer))
    # A quorum queue member that returns without its Raft log could vote for a leader that lacks messages.
    for row in _shrink(broker, peer):
        queue = row.get("name")
        error = str(row.get("result"))
        if is_probe_queue(queue):
            continue
        if not (empty and "last node" in error):
            raise OcfError(ERR_GENERIC, f"Cannot remove this node's outdated replica of quorum queue {queue}: {error}")
        broker.log.warning(f"start: quorum queue {queue} had its only replica on this node and is now empty")
    # RabbitMQ 4 refuses an empty node that is still listed. RabbitMQ 3 accepts it, but if it hosted a classic queue,
    # every boot fails in rabbit_variable_queue:move_messages_to_vhost_store, which looks for that queue's files.
    if me in members_of(control.mapping("cluster_status", *via_peer)):
        broker.log.warning("start: removing this node's old membership, and the classic queues that only it had")
        control.text("forget_cluster_node", me, *via_peer)
    set_data_aside(broker)
    broker.state.last_database.remove()


def _shrink(broker: Broker, peer: str) -> list[dict[str, object]]:
    """Have *peer* remove this node from all quorum queues, and return a row for each failure."""
    arguments = ("shrink", broker.name(), "--errors-only", "--node", broker.name_of(peer))
    try:
        return broker.control().rows(*arguments, tool="rabbitmq-queues")
    except ControlError as error:
        # RabbitMQ 3.10 prints this failure into the middle of its JSON, and logs the queue's name.
        if match := re.search(r"queue '(.*?)' in vhost .*no_more_servers_to_try", error.reason):
            problem = f"Cannot join while quorum queue {match[1]} has no leader: see the recovery guide"
            raise OcfError(ERR_GENERIC, problem) from None
        raise


def finish_join(broker: Broker) -> None:
    """Record that this node is a member, and give it replicas of quorum queues and streams.

    RabbitMQ does not add these replicas by itself.
    """
    # Record the join before adding replicas. From now on, the database belongs to the cluster and must not be moved
    # aside.
    broker.membership().record_join()
    result = broker.control().run("rabbitmq-queues", "grow", broker.name(), "all")
    if result.rc != 0:
        broker.log.warning(f"start: cannot add this node to all quorum queues: {result.last_line()}")
    # Limit the time for adding replicas. The depth-20 monitor later adds any that are still missing, also in other
    # virtual hosts.
    deadline = broker.deadline().share(0.25)
    try:
        streams = [
            (vhost, str(row.get("name")))
            for vhost in policies.managed_vhosts(broker.params)
            for row in broker.control(deadline.within(10)).rows(
                "list_queues", "--vhost", vhost, "name", "type", "members"
            )
            if is_stream_without(row, broker.name())
        ]
    except ControlError as error:
        broker.log.info(f"start: cannot list the streams: {error.reason}")
        return
    for problem in queue_repair.add_stream_replicas(broker, deadline, streams):
        broker.log.warning(f"start: {problem}")


def set_data_aside(broker: Broker) -> None:
    """Rename the data directory, so that the broker starts empty and the operator can still recover the data."""
    directory = broker.data_directory()
    if directory.has_data():
        new_path = directory.rename_aside(directory.path)
        broker.log.warning(f"start: this node's data directory was moved to {new_path}")
    if directory.has_corrupt_feature_flags():
        directory.rename_aside(directory.feature_flags_path)
