"""Dispatch an OCF invocation to the agent's handler, and convert the result to an exit code and exit reason."""

# A depth-0 monitor loads this module, so what it does not need is imported in the functions.
# ruff: noqa: PLC0415

from __future__ import annotations

import os
import sys

from quorate.lib.ocf import Log
from quorate.lib.ocf.agent import ActionContext, Agent
from quorate.lib.ocf.params import Params
from quorate.lib.rc import (
    DEGRADED,
    ERR_ARGS,
    ERR_GENERIC,
    ERR_INSTALLED,
    ERR_UNIMPLEMENTED,
    NOT_RUNNING,
    SUCCESS,
    OcfError,
    Rc,
)
from quorate.lib.system.host import RealHost
from quorate.lib.system.process import own_age

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.host import Host

PREFIX = "OCF_RESKEY_"
META = "OCF_RESKEY_CRM_meta_"
# These actions skip validate(), because they must work on a node that lacks the service, its files or its parameters.
WITHOUT_VALIDATION = ("stop", "monitor", "notify", "reload-agent")
# The maximum length of a resource or node name in bytes. Names become part of file names, which need room for a suffix.
MAX_NAME_LENGTH = 200
# The longest timeout that poll(2) accepts, in milliseconds.
MAX_TIMEOUT_MS = 2**31 - 1


def usage(agent: type[Agent]) -> str:
    """Return the agent's usage line."""
    return f"usage: {agent.name} {{{'|'.join(dict.fromkeys(action.name for action in agent.actions))}}}"


def api_version(environ: dict[str, str]) -> str:
    """Return the OCF API version that the caller expects, by default 1.1.

    Pacemaker sets the version. ocf-tester does not, but validates against the 1.0 DTD. It is recognised as the only
    caller that sets an action timeout without a version.
    """
    minor = environ.get("OCF_RA_VERSION_MINOR", "")
    if minor == "0" or (not minor and f"{META}timeout" in environ):
        return "1.0"
    return "1.1"


def is_valid_name(name: str) -> bool:
    """Return whether a resource or node name can be used as a file name and as a single word."""
    if not name.isprintable() or " " in name or "/" in name:
        return False
    return name not in ("", ".", "..") and len(name.encode()) <= MAX_NAME_LENGTH


def require_utf8(agent: type[Agent], given: dict[str, str]) -> None:
    """Raise OcfError(ERR_ARGS) if a parameter contains bytes that are not UTF-8."""
    for parameter in agent.parameters:
        try:
            given.get(parameter.name, "").encode()
        except UnicodeError:
            raise OcfError(ERR_ARGS, f"Parameter {parameter.name} is not valid UTF-8") from None


def context_from(
    agent: type[Agent], action: str, environ: dict[str, str], host: Host, spent: float = 0.0
) -> ActionContext:
    """Build the context from the OCF environment. Raises OcfError(ERR_ARGS) if OCF_CHECK_LEVEL is invalid.

    *spent* is the seconds for which the caller's timer has already run.
    """
    interval = environ.get(f"{META}interval", "")
    # Pacemaker passes no interval to a probe. It does pass the node, which a manual monitor lacks.
    probe = action == "monitor" and (interval == "0" or (not interval and f"{META}on_node" in environ))
    depth_text = environ.get("OCF_CHECK_LEVEL", "") or "0"
    if action not in ("monitor", "validate-all"):
        # Other actions have no check level. In particular, an invalid one must not fail a stop.
        depth_text = "0"
    if not (depth_text.isascii() and depth_text.isdecimal() and len(depth_text) < 10):
        if not probe:
            raise OcfError(ERR_ARGS, f"OCF_CHECK_LEVEL must be a number, not '{depth_text}'")
        depth_text = "0"
    depth = int(depth_text)
    timeout = environ.get(f"{META}timeout", "")
    milliseconds = int(timeout) if timeout.isdecimal() and len(timeout) <= 10 else 0
    seconds = min(milliseconds, MAX_TIMEOUT_MS) / 1000 or agent.action_timeout(action, depth)
    instance = environ.get("OCF_RESOURCE_INSTANCE", "") or agent.name
    node = environ.get(f"{META}on_node", "")
    return ActionContext(
        host,
        Log(f"{agent.name}({instance})" if is_valid_name(instance) else agent.name, environ),
        # Drop the clone suffix in 'name:0': an anonymous clone has only one instance per node.
        instance=instance.partition(":")[0],
        action=action,
        timeout=seconds,
        spent=spent,
        depth=depth,
        depth_given="OCF_CHECK_LEVEL" in environ,
        probe=probe,
        recurring=action == "monitor" and interval not in ("", "0"),
        node=node if is_valid_name(node) else "",
        node_id=environ.get(f"{META}on_node_uuid", ""),
    )


def perform(agent: type[Agent], context: ActionContext, given: dict[str, str]) -> Rc:
    """Validate the *given* parameters, run the action and return its code. Exceptions propagate."""
    action = context.action
    # OCF 1.1: validate-all at check level 0 runs only host-independent checks. Without a level, it runs all.
    parameters_only = action == "validate-all" and context.depth_given and context.depth == 0
    lenient = context.probe or action in ("stop", "notify")
    if not is_valid_name(context.instance):
        if lenient:
            # No start accepts this invalid resource name, so nothing can be running under it.
            return NOT_RUNNING if context.probe else SUCCESS
        raise OcfError(ERR_ARGS, f"Invalid resource name: use at most {MAX_NAME_LENGTH} bytes, without spaces or '/'")
    if not lenient:
        require_utf8(agent, given)
    agent = agent.for_resource(context.instance, given)
    params = Params(agent.parameters, given, lenient=lenient, tolerant=action != "validate-all")
    if action in ("start", "reload-agent"):
        for problem in params.ignored:
            context.log.warning(f"{action}: {problem}")
    handler = agent(context, params)
    if action != "stop" and not parameters_only:
        handler.require_known_state()
    if action not in WITHOUT_VALIDATION and not parameters_only:
        handler.validate()
    return _run_action(handler, given)


def _run_action(handler: Agent, given: dict[str, str]) -> Rc:
    action = handler.context.action
    if action == "start":
        handler.start()
    elif action == "stop":
        handler.stop()
    elif action == "monitor":
        return handler.monitor(handler.context.depth)
    elif action == "reload-agent":
        handler.reload()
        handler.reloaded()
    elif action == "notify":
        operation = given.get("CRM_meta_notify_operation", "")
        nodes = given.get(f"CRM_meta_notify_{operation}_uname", "").split()
        handler.notify(f"{given.get('CRM_meta_notify_type', '')}-{operation}", tuple(nodes))
    return SUCCESS


def main(
    agent: type[Agent], argv: list[str], environ: dict[str, str], host: Host, version: str, *, spent: float = 0.0
) -> int:
    """Run the action in *argv* and return the exit code. Metadata goes to stdout, the exit reason to stderr."""
    action = argv[0] if len(argv) == 1 else ""
    if action == "meta-data":
        from quorate.lib.ocf.metadata import render

        sys.stdout.write(render(agent, version, api_version(environ)))
        return SUCCESS
    if action in ("usage", "help"):
        sys.stdout.write(usage(agent) + "\n")
        return SUCCESS
    if action not in {declared.name for declared in agent.actions}:
        sys.stderr.write(usage(agent) + "\n")
        return ERR_UNIMPLEMENTED
    rc, reason = call(agent, action, environ, host, spent)
    if reason:
        # Pacemaker shows this line in crm_mon.
        sys.stderr.write("ocf-exit-reason:" + " ".join(reason.split()) + "\n")
    return rc


def call(agent: type[Agent], action: str, environ: dict[str, str], host: Host, spent: float = 0.0) -> tuple[Rc, str]:
    """Run *action* in the OCF environment *environ*. Log any error, and return the code and redacted exit reason."""
    given = {key[len(PREFIX) :]: value for key, value in environ.items() if key.startswith(PREFIX)}
    log = Log(agent.name, environ)
    try:
        context = context_from(agent, action, environ, host, spent)
        log = context.log
        rc = perform(agent, context, given)
        if action == "validate-all":
            for problem, fix in context.advice.items():
                sys.stderr.write(_redact(f"Warning: {problem}. Fix: {fix}") + "\n")
        return rc, ""
    except OcfError as error:
        (log.warning if error.rc >= DEGRADED else log.error)(f"{action}: {error.reason}")
        return error.rc, _redact(error.reason)
    except OSError as error:
        reason = f"{error.strerror}: {error.filename}" if error.filename else str(error)
        log.error(f"{action}: {reason}")
        return ERR_GENERIC, _redact(reason)
    except Exception as error:
        import traceback

        from quorate.lib.system import libraries

        if reason := libraries.explain(error):
            log.error(f"{action}: {reason}")
            # A Python library is missing. A monitor reports DEGRADED, because it needs a library only to check a
            # running service, and a restart would not install the library.
            return DEGRADED if action == "monitor" else ERR_INSTALLED, reason
        log.error(f"{action}: unexpected {type(error).__name__}\n{traceback.format_exc()}")
        summary = _redact(f"{type(error).__name__}: {error}")
        return ERR_GENERIC, f"internal error in {action}: {summary}; the traceback is in the log"


def _redact(reason: str) -> str:
    from quorate.lib.redact import redact

    return redact(reason)


def run(agent: type[Agent], argv: list[str], version: str) -> int:
    """Run an action on the real host with this process's environment. This is the launcher's entry point."""
    os.environ.setdefault("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
    host = RealHost()
    # Pacemaker's timer starts with the process, and on an overloaded node Python needs seconds to start. A monitor that
    # ignored this time would be killed, and Pacemaker would restart a service that is only slow.
    spent = own_age(host) if f"{META}on_node" in os.environ else 0.0
    return main(agent, argv, dict(os.environ), host=host, version=version, spent=spent)
