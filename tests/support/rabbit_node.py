"""A fake RabbitMQ node: a broker that starts instantly, and its CLI tools."""

from __future__ import annotations

import json
from collections.abc import Sequence

from quorate.agents.common.recovery import APPROVAL_ATTRIBUTE, Approval, DataState
from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.agents.rabbitmq.server.cluster_status import string_list
from quorate.agents.rabbitmq.server.datadir import DETS_MAGIC
from quorate.lib.rc import Rc
from quorate.lib.system.host import Result
from tests.support.calling import RecordingLog, run_action
from tests.support.fake_host import AMQP_START, FakeCluster, FakeHost

PEERS = {"peers": "n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3"}
TOOLS = "/usr/sbin"
NO_SUCH_COMMAND = Result(64, "", "Command not found.")
PATTERN = next(p.default for p in RabbitMQ.parameters if p.name == "mirror_pattern") or ""


class RabbitNode:
    """A node with RabbitMQ version *release*. Tests set its attributes to control the output of the CLI tools."""

    def __init__(self, cluster: FakeCluster, name: str = "n1", release: str = "3.10.8") -> None:
        self.host = FakeHost(name, cluster)
        self.name = name
        self.release = release
        self.log = RecordingLog()
        self.running = [f"rabbit@{name}"]
        self.members = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]
        # The members according to the other brokers. By default, this node has not joined yet.
        self.peer_members = [broker for broker in self.members if broker != f"rabbit@{name}"]
        self.status: dict[str, object] = {}
        # Overrides for ``cluster_status --node BROKER``. None makes that broker unreachable.
        self.views: dict[str, dict[str, object] | None] = {}
        self.policies: list[dict[str, object]] = []
        self.vhosts: dict[str, str] = {"/": "undefined"}
        for path in ("/usr/lib/rabbitmq/bin/rabbitmq-server", "/usr/sbin/rabbitmqctl"):
            self.host.files.put(path, mode=0o755)
        self.host.files.put("/var/lib/rabbitmq/.erlang.cookie", "sesame", 0o400)
        self.host.files.directories.add("/var/lib/rabbitmq")
        self.data = f"/var/lib/rabbitmq/mnesia/rabbit@{name}"
        self.host.on_spawn = self.come_up
        # The result of evaluating rabbitmq-env.conf.
        self.env = {
            "host": name,
            "RABBITMQ_NODENAME": "",
            "NODENAME": "",
            "RABBITMQ_MNESIA_BASE": "",
            "MNESIA_BASE": "",
            "RABBITMQ_MNESIA_DIR": "",
            "MNESIA_DIR": "",
        }
        self.host.commands["/bin/sh"] = lambda argv: Result(0, "\0".join(self.env.values()) + "\0", "")
        self.host.commands["mv"] = self.move
        self.host.commands["sync"] = Result(0, "", "")
        self.host.commands["touch"] = self.touch
        for tool in ("rabbitmqctl", "rabbitmq-queues", "rabbitmq-diagnostics"):
            self.host.commands[f"{TOOLS}/{tool}"] = self.ctl
        self.host.commands["/usr/lib/rabbitmq/bin/rabbitmq-streams"] = self.ctl
        self.queues: list[dict[str, object]] = []
        self.operator_policies: dict[str, list[dict[str, object]]] = {}
        self.raft: list[dict[str, object]] = []
        # The answer to the question why the broker accepts no clients.
        self.closed = Result(0, "paused\n", "")
        self.down_vhosts: list[str] = []
        self.vhost_restart = Result(0, "", "")
        # The number of queues that are stuck in mirror synchronisation.
        self.stuck = 0
        self.can_unblock = True
        self.raft_system_down = False
        # The number of wrong entries in names.dets.
        self.stale_log_names = 0
        # Quorum queues that wrongly list this broker as their leader.
        self.stale_leaders: list[str] = []
        self.critical_queues: dict[str, list[str]] = {}
        self.partition_handling = "pause_minority"
        self.shrink_errors: list[dict[str, object]] = []

    @property
    def mirrors(self) -> bool:
        return int(self.release.partition(".")[0]) < 4

    def move(self, argv: Sequence[str]) -> Result:
        self.host.files.rename(*argv[-2:])
        return Result(0, "", "")

    def touch(self, argv: Sequence[str]) -> Result:
        self.host.files.put(argv[-1])
        return Result(0, "", "")

    def put_database(self, members: str = "rabbit@n1,rabbit@n2,rabbit@n3") -> None:
        """Create the files of a broker that stopped together with all *members*."""
        files = self.host.files
        files.put(f"{self.data}/cluster_nodes.config", f"{{[{members}],[{members}]}}.\n")
        files.put(f"{self.data}/nodes_running_at_shutdown", f"[{members}].\n")
        files.put(f"{self.data}/msg_stores/0.rdq", "messages")
        files.content[f"{self.data}/schema.DAT"] = bytes(4) + DETS_MAGIC
        files.times[f"{self.data}/msg_stores/0.rdq"] = 1000.0

    def come_up(self, process: object) -> None:
        self.host.files.put(f"{self.data}/cluster_nodes.config", "x")
        self.host.serve(("127.0.0.1", 5672), AMQP_START)

    def ctl(self, argv: Sequence[str]) -> Result:
        """Dispatch ``TOOL --quiet --timeout N COMMAND ...`` to the method ``ctl_COMMAND``."""
        command = argv[4]
        args = list(argv[5:])
        vhost = args[args.index("--vhost") + 1] if "--vhost" in args else "/"
        if vhost not in self.vhosts:
            return Result(65, "", f"Virtual host '{vhost}' does not exist")
        handler = getattr(self, f"ctl_{command}", None)
        return handler(args, vhost) if handler else NO_SUCH_COMMAND

    def ctl_cluster_status(self, args: list[str], vhost: str) -> Result:
        versions = {name: {"rabbitmq_version": self.release} for name in self.running}
        members = self.members
        data = self.status
        if "--node" in args:
            members = self.peer_members
            view = self.views.get(args[args.index("--node") + 1], data)
            if view is None:
                return Result(69, "", "Error: unable to perform an operation on node")
            data = view
        status = {"running_nodes": self.running, "disk_nodes": members, "versions": versions, **data}
        return Result(0, json.dumps(status), "")

    def ctl_list_policies(self, args: list[str], vhost: str) -> Result:
        return Result(0, json.dumps([row for row in self.policies if row.get("vhost", "/") == vhost]), "")

    def ctl_set_policy(self, args: list[str], vhost: str) -> Result:
        name, pattern, definition = args[-3:]
        if pattern == "(":
            return Result(70, "", "Error:\nValidation failed\n(, invalid regular expression")
        if "ha-mode" in definition and not self.mirrors:
            return Result(70, "", "Error:\nValidation failed\n[...] are not recognised policy settings")
        self.ctl_clear_policy([name], vhost)
        priority = next((int(arg.partition("=")[2]) for arg in args if arg.startswith("--priority=")), 0)
        row = {"vhost": vhost, "name": name, "pattern": pattern, "definition": definition, "priority": priority}
        self.policies.append({**row, "apply-to": args[args.index("--apply-to") + 1]})
        return Result(0, "", "")

    def ctl_clear_policy(self, args: list[str], vhost: str) -> Result:
        self.policies = [row for row in self.policies if (row.get("vhost", "/"), row["name"]) != (vhost, args[-1])]
        return Result(0, "", "")

    def ctl_list_operator_policies(self, args: list[str], vhost: str) -> Result:
        return Result(0, json.dumps(self.operator_policies.get(vhost, [])), "")

    def ctl_set_operator_policy(self, args: list[str], vhost: str) -> Result:
        option, name, pattern, definition = args[-4:]
        priority = int(option.removeprefix("--priority="))
        self.operator_policies[vhost] = [
            {"name": name, "pattern": pattern, "definition": definition, "priority": priority}
        ]
        return Result(0, "", "")

    def ctl_clear_operator_policy(self, args: list[str], vhost: str) -> Result:
        del self.operator_policies[vhost]
        return Result(0, "", "")

    def ctl_list_vhosts(self, args: list[str], vhost: str) -> Result:
        return Result(0, json.dumps([{"name": n, "default_queue_type": t} for n, t in self.vhosts.items()]), "")

    def ctl_update_vhost_metadata(self, args: list[str], vhost: str) -> Result:
        if tuple(map(int, self.release.split(".")[:2])) < (3, 11):
            return NO_SUCH_COMMAND
        self.vhosts[args[0]] = args[2]
        return Result(0, "", "")

    def ctl_add_replica(self, args: list[str], vhost: str) -> Result:
        (row,) = (row for row in self.queues if (row.get("vhost", "/"), row["name"]) == (vhost, args[-2]))
        row["members"] = [*string_list(row["members"]), args[-1]]
        return Result(0, "", "")

    def ctl_list_queues(self, args: list[str], vhost: str) -> Result:
        if "slave_pids" in args and not self.mirrors:
            return Result(64, "", "Info key(s) slave_pids are not supported")
        if self.stuck:
            return Result(75, "", 'value: {:badrpc, {:timeout, 8.0, "Some queue(s) are unresponsive"}}')
        return Result(0, json.dumps([row for row in self.queues if row.get("vhost", "/") == vhost]), "")

    def ctl_eval(self, args: list[str], vhost: str) -> Result:
        """Recognise each of the agent's Erlang scripts and simulate its effect."""
        if "rabbit_boot_state" in args[0]:
            return self.closed
        if "ra_server_sup_sup" in args[0]:
            return Result(0, f"{self.raft_system_down}\n".lower(), "")
        if "list_local_leaders" in args[0]:
            corrected = 0
            if "ra_directory" in args[0]:
                corrected = self.stale_log_names
                self.stale_log_names = 0
            stale_leaders = [{"vhost": "/", "name": name} for name in self.stale_leaders]
            return Result(
                0, json.dumps({"result": "ok", "value": {"corrected": corrected, "stale_leaders": stale_leaders}}), ""
            )
        freed = self.stuck if self.can_unblock else 0
        self.stuck -= freed
        return Result(0, f"{freed}\n", "")

    def ctl_check_virtual_hosts(self, args: list[str], vhost: str) -> Result:
        if not self.down_vhosts:
            return Result(0, '{"result":"ok"}', "")
        return Result(69, "", "Error:\n" + json.dumps({"down_vhosts": self.down_vhosts, "result": "error"}))

    def ctl_restart_vhost(self, args: list[str], vhost: str) -> Result:
        if self.vhost_restart.rc == 0:
            self.down_vhosts.remove(args[0].removeprefix("--vhost="))
        return self.vhost_restart

    def ctl_sync_queue(self, args: list[str], vhost: str) -> Result:
        (row,) = [row for row in self.queues if (row.get("vhost", "/"), row["name"]) == (vhost, args[-1])]
        if row.get("too long"):
            row["state"] = "syncing"
            return Result(69, "", "Error: operation sync_queue timed out")
        row["synchronised_slave_pids"] = row["slave_pids"]
        return Result(0, "", "")

    def ctl_quorum_status(self, args: list[str], vhost: str) -> Result:
        return Result(0, json.dumps(self.raft), "")

    def critical(self, check: str) -> Result:
        queues = self.critical_queues.get(check, [])
        if not queues:
            return Result(0, '{"result":"ok"}', "")
        named = [{"name": name, "readable_name": f"queue '{name}' in virtual host '/'"} for name in queues]
        return Result(69, "", json.dumps({"queues": named, "result": "error"}))

    def ctl_check_if_node_is_quorum_critical(self, args: list[str], vhost: str) -> Result:
        return self.critical("quorum")

    def ctl_check_if_node_is_mirror_sync_critical(self, args: list[str], vhost: str) -> Result:
        return self.critical("mirrors")

    def ctl_forget_cluster_node(self, args: list[str], vhost: str) -> Result:
        if "--node" in args:
            self.peer_members.remove(args[0])
            return Result(0, "", "")
        if args[-1] not in self.members:
            return Result(70, "", 'Error:\n{:not_a_cluster_node, ~c"The node selected is not in the cluster."}')
        return Result(0, "", "")

    def ctl_force_boot(self, args: list[str], vhost: str) -> Result:
        return Result(0, "", "")

    def ctl_shrink(self, args: list[str], vhost: str) -> Result:
        return Result(0, json.dumps(self.shrink_errors), "")

    def ctl_grow(self, args: list[str], vhost: str) -> Result:
        return Result(0, "", "")

    def ctl_delete_member(self, args: list[str], vhost: str) -> Result:
        for row in self.queues:
            if row["name"] == args[-2]:
                row["members"] = [name for name in self.members if name != args[-1]]
        return Result(0, "", "")

    def ctl_add_member(self, args: list[str], vhost: str) -> Result:
        for row in self.queues:
            if row["name"] == args[-2]:
                row["members"] = row["online"] = self.members
        return Result(0, "", "")

    def ctl_environment(self, args: list[str], vhost: str) -> Result:
        return Result(0, json.dumps({"rabbit": {"cluster_partition_handling": self.partition_handling}}), "")

    def calls_to(self, command: str) -> list[list[str]]:
        """Return the arguments of each CLI call of *command*."""
        return [argv[5:] for argv in self.host.ran if argv[4:5] == [command]]

    def act(
        self,
        action: str,
        *,
        depth: int = 0,
        timeout: float = 60,
        probe: bool = False,
        recurring: bool = False,
        **params: str,
    ) -> tuple[Rc, str]:
        return run_action(
            RabbitMQ,
            self.host,
            action,
            {**PEERS, **params},
            instance="rabbitmq",
            timeout=timeout,
            depth=depth,
            probe=probe,
            recurring=recurring,
            log=self.log,
            node=self.name,
        )


def publish_states(cluster: FakeCluster, **states: str) -> None:
    for name, state in states.items():
        cluster.write(name, "quorate-rabbitmq", state)


def started(cluster: FakeCluster, release: str = "3.10.8", **params: str) -> RabbitNode:
    """Return n1 after it has formed a new cluster."""
    node = RabbitNode(cluster, release=release)
    publish_states(cluster, n2="fresh", n3="fresh")
    rc, reason = node.act("start", **params)
    assert int(rc) == 0
    assert reason == ""
    return node


def approve_start_without(cluster: FakeCluster, node: str) -> None:
    """Publish on n1 what ``quorate-recover`` does once the operator has given up *node*."""
    approval = Approval((node,), DataState(), int(cluster.clock.time()) + 3600)
    cluster.write("n1", APPROVAL_ATTRIBUTE.name("rabbitmq"), approval.encode())
