"""Format rabbitmqctl commands, quoted so that they can be pasted into a shell."""

from __future__ import annotations

import json
import shlex

from quorate.admin.rabbitmq.state import Permission, Policy, TopicPermission


def ctl(*args: str) -> str:
    return shlex.join(["rabbitmqctl", *args])


def set_permissions(permission: Permission, vhost: str) -> str:
    p = permission
    return ctl("set_permissions", "--vhost", vhost, p.user, p.configure, p.write, p.read)


def set_topic_permissions(permission: TopicPermission, vhost: str) -> str:
    p = permission
    return ctl("set_topic_permissions", "--vhost", vhost, p.user, p.exchange, p.write, p.read)


def set_policy(policy: Policy, vhost: str, definition: dict[str, object], apply_to: str) -> str:
    return ctl(
        "set_operator_policy" if policy.operator else "set_policy",
        *("--vhost", vhost, "--priority", str(policy.priority), "--apply-to", apply_to),
        *(policy.name, policy.pattern, json.dumps(definition)),
    )


def clear_policy(policy: Policy) -> str:
    verb = "clear_operator_policy" if policy.operator else "clear_policy"
    return ctl(verb, "--vhost", policy.vhost, policy.name)
