"""Answer those requests on the control socket that concern readiness and traffic."""

from __future__ import annotations

import json
from collections.abc import Sequence

from quorate.agents.sentinel.instances import Instances
from quorate.agents.sentinel.traffic_loop import TrafficLoop


def answer(words: Sequence[str], instances: Instances, traffic: TrafficLoop) -> str:
    """Return the reply to the request that consists of *words*, or "" if it is of another kind."""
    match words:
        case ["clear-history"]:
            traffic.clear_history()
            reply = "ok"
        case ["samples"]:
            reply = json.dumps(traffic.recording(), separators=(",", ":"))
        case ["ban", service]:
            reply = traffic.ban_state(service)
        case ["pardon", service]:
            traffic.pardon(service)
            reply = "ok"
        case ["port", port] if port.isdecimal():
            reply = "withdrawn" if instances.view.situation.node in instances.withdrawn_nodes(int(port[:6])) else "ok"
        case ["withdrawn", port] if port.isdecimal():
            reply = " ".join(["nodes", *instances.withdrawn_nodes(int(port[:6]))])
        case ["ready", instance]:
            reply = "yes" if instances.is_ready(instance) else "no"
        case ["outage", agent]:
            service = instances.outage(agent)
            reply = f"outage {service}" if service else "ok"
        case _:
            reply = ""
    return reply
