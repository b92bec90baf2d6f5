"""The ``openstack-daemon`` agent: any OpenStack daemon without an API that has no agent of its own."""

from __future__ import annotations

from quorate.agents.openstack.generic import ANY_PROJECT, ANY_UNIT, GenericService
from quorate.agents.openstack.rpc import RpcService
from quorate.agents.openstack.stateless import suspended_worker
from quorate.lib.ocf.declare import Parameter
from quorate.lib.ocf.params import Params
from quorate.lib.system.deadline import Deadline


class OpenstackDaemon(GenericService, RpcService):
    name = "openstack-daemon"
    generic_type = name
    project = ANY_PROJECT
    default_unit = ANY_UNIT
    # Do not require a worker process. Many daemons have none, and the library cotyledon gives its workers other names.
    needs_worker = False
    starts_after = ("keystone",)
    shortdesc = "Manages any OpenStack daemon that has no agent of its own"
    longdesc = "Runs the daemon that the parameters project and unit describe, such as a worker or a conductor."

    @classmethod
    def describe_deep_check(cls) -> str:
        return "checks the workers, the database, and the broker as the parameters topic and uses_broker_when_idle say"

    @classmethod
    def fact_parameters(cls, inherited: dict[str, Parameter]) -> tuple[Parameter, ...]:
        return (
            Parameter(
                "topic",
                reloadable=True,
                shortdesc="RPC topic",
                longdesc="If set, the depth-10 monitor sends an RPC ping to the queue TOPIC.HOST. Only that finds a "
                "daemon that is connected but hung. Leave it unset if 'rabbitmqctl list_queues' shows no such queue, "
                "as for barbican-worker and magnum-conductor. Set rpc_ping_enabled=true, or each ping logs an error.",
            ),
            Parameter(
                "uses_broker_when_idle",
                "boolean",
                "true",
                reloadable=True,
                shortdesc="Always connected to a broker",
                longdesc="Whether a daemon without a topic must always have a connection to a broker. Set it to false "
                "for one that consumes no messages, such as aodh-evaluator.",
            ),
            inherited["binary"].replace(
                longdesc="The program to run. If binary or options is set, the agent's command replaces the unit's."
            ),
        )

    @classmethod
    def facts_from(cls, params: Params) -> dict[str, object]:
        return {
            "topic": params.text("topic"),
            "uses_broker_when_idle": params.flag("uses_broker_when_idle"),
            "uses_broker": bool(params.text("topic")) or params.flag("uses_broker_when_idle"),
        }

    @classmethod
    def resource_parameters(cls) -> dict[str, str]:
        given = cls.common_resource_parameters()
        if cls.default_binary != f"/usr/bin/{cls.default_unit}":
            given["binary"] = cls.default_binary
        if cls.default_options:
            given["options"] = cls.default_options
        if cls.topic:
            given["topic"] = cls.topic
        if not (cls.uses_broker and cls.uses_broker_when_idle):
            given["uses_broker_when_idle"] = "false"
        return given

    def replaces_unit_command(self) -> bool:
        return bool(self.params.given.keys() & {"binary", "options"})

    def _problem(self, deadline: Deadline | None = None) -> str:
        suspended = suspended_worker(self.processes.members())
        if suspended or not self.uses_broker:
            return suspended
        problem = self._check_workers_and_broker(deadline)
        parameter = "topic" if self.topic else "uses_broker_when_idle"
        return f"{problem} (if the daemon works, correct parameter {parameter})" if problem else ""
