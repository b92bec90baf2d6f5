"""Run Pacemaker's scheduler offline with ``crm_simulate``.

Results do not depend on the host's cluster, clock or environment. One run takes 50-100 ms for a small cluster.
"""

from __future__ import annotations

import copy
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path

from lxml import etree

from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.formats.schemas import schema_error
from quorate.cib.query.cluster import read_cib
from quorate.cib.query.constraints import CLI_PREFIXES
from quorate.cib.scheduler.abort import skipped_actions, undo
from quorate.cib.scheduler.agent_attributes import may_promote, set_agent_attributes, set_promotion_scores
from quorate.cib.scheduler.first_starts import record_first_starts
from quorate.cib.scheduler.graph import GraphAction
from quorate.cib.scheduler.newer_syntax import translate_newer_syntax
from quorate.cib.scheduler.result import ExecutedActionKind, PlannedAction, Simulation, parse_simulation
from quorate.cib.scheduler.stalls import find_stalls
from quorate.cib.scheduler.synthetic_status import (
    FEATURE_SET,
    add_failure_digests,
    clear_failures,
    disable_migration_thresholds,
    drop_cancelled,
    drop_guest_connections,
    erase_node_history,
    make_start_failures_fatal,
    prune_history,
    record_unfencing,
    remove_element,
    set_running_status,
)
from quorate.cib.scheduler.time_limit import UNLIMITED, TimeLimit, TimeLimitReached
from quorate.lib.errors import Failed, Problem, Unavailable
from quorate.lib.version import version_tuple

PACKAGE = "pacemaker-cli-utils"
TIMEOUT = 60.0
"""Default timeout of one crm_simulate run, in seconds."""

DEFAULT_TIME = "2024-01-02T12:00:00Z"
"""The fixed time (noon on a Tuesday) at which rules are evaluated, so that results are reproducible."""

MAX_TRANSITIONS = 8
"""A cluster that has not settled this many transitions after an event is assumed to be in a transition loop."""

_MAX_ABORTS = 24
"""The limit for aborted transitions. A single recovery can need several aborted transitions."""

_MEMBERSHIP_TIMESTAMP = re.compile(r'\b(in_ccm|crmd)="[1-9]\d+"')
_FEATURE_SET_ATTRIBUTE = re.compile(r'((?:<\?[^>]*>\s*)?<cib\b[^>]*?\bcrm_feature_set=")([\d.]+)')
_UNSIMULATED_CLASS = re.compile(r"""(<(?:primitive|template|lrm_resource)\s[^>]*?\bclass=["'])(?:heartbeat|nagios)\b""")
_ENDS_AFTER_EVENTS = re.compile(r"<modif[^>]*/>\s*<status ")
"""crm_simulate 3.0.0 omits the transition and its result from the XML of a run that injects events."""
_LEGACY_MEMBERSHIP = {"in_ccm": "true", "crmd": "online"}
_NODE_OPTIONS = {"--node-up": "online", "--node-down": "offline", "--node-fail": "failing"}
_FAILURE = "--op-inject"
_GRAPH_FILE = "graph.xml"
_OPERATOR_STATE = ("target-role", "is-managed", "maintenance", "maintenance-mode", "stop-all-resources", "standby")


class SimulationTimeout(Failed):
    """crm_simulate did not finish within its timeout."""


@dataclass(frozen=True)
class Injection:
    """A synthetic cluster event, as a crm_simulate option and its value."""

    option: str
    value: str

    @property
    def node(self) -> str:
        """The affected node, or an empty string for a cluster-wide event."""
        if self.option in _NODE_OPTIONS:
            return self.value
        if self.option in (_FAILURE, "--op-fail"):
            return self.value.rpartition("=")[0].rpartition("@")[2]
        return ""


def node_up(node: str) -> Injection:
    """Bring *node* online."""
    return Injection("--node-up", node)


def node_down(node: str) -> Injection:
    """Take *node* offline cleanly, so that it needs no fencing."""
    return Injection("--node-down", node)


def node_fail(node: str) -> Injection:
    """Mark *node* as lost unexpectedly (unclean)."""
    return Injection("--node-fail", node)


def quorum(quorate: bool) -> Injection:
    """Set whether the simulated partition has quorum."""
    return Injection("--quorum", "true" if quorate else "false")


def op_failed(resource: str, operation: str, node: str, rc: int = 7, *, interval: int = 0) -> Injection:
    """Record an operation result *rc* on *node* and increment the fail count. *interval* is in milliseconds."""
    return Injection(_FAILURE, f"{resource}_{operation}_{interval}@{node}={rc}")


def op_will_fail(resource: str, operation: str, node: str, rc: int = 1, *, interval: int = 0) -> Injection:
    """Make the operation return *rc* if the transition executes it, which aborts the transition."""
    return Injection("--op-fail", f"{resource}_{operation}_{interval}@{node}={rc}")


def ticket_grant(ticket: str) -> Injection:
    """Grant *ticket* to this site."""
    return Injection("--ticket-grant", ticket)


def simulate(
    cib: str | etree._Element,
    injections: Iterable[Injection] = (),
    *,
    scores: bool = False,
    run: bool = True,
    abort: bool = False,
    timeout: float = TIMEOUT,
    time_limit: TimeLimit = UNLIMITED,
    now: str = DEFAULT_TIME,
) -> Simulation:
    """Simulate one transition after applying *injections* to a copy of *cib*. See :func:`settle` for several.

    Args:
        scores: Also collect allocation and promotion scores.
        run: Execute the transition instead of only planning it. Every action succeeds, except those named by
            :func:`op_will_fail` and those that are returned as ``stalls``.
        abort: End the transition when a promotion score changes, as the controller does.
        time_limit: When to kill crm_simulate and raise TimeLimitReached, even if it has not run for *timeout* seconds.
        now: The time (ISO 8601) used for rules and failure expiry.

    Raises:
        Problem: An injection names an unknown node.
        Failed: crm_simulate rejected the CIB, or ran for more than *timeout* seconds (SimulationTimeout).
        Unavailable: crm_simulate is not installed.
    """
    program = shutil.which("crm_simulate")
    if program is None:
        raise Unavailable(f"crm_simulate is not installed; install it with: apt-get install {PACKAGE}")
    events = tuple(injections)
    _check_nodes(cib, events)
    text = _downgrade(cib if isinstance(cib, str) else etree.tostring(cib, encoding="unicode"))
    tool = _CrmSimulate(program, now, timeout, time_limit)
    # Failures are injected in a separate run, so that their history entries can be completed before scheduling.
    separate = {_FAILURE}
    if any(injection.option == "--node-up" for injection in events) and _has_remote_nodes(text):
        # With --node-up, crm_simulate adds every node that runs an action to the CIB as a full cluster node. It ignores
        # --quorum unless another event is injected in the same run.
        separate |= {"--node-up", "--quorum"}
    if early := [injection for injection in events if injection.option in separate]:
        _, saved = tool.run(text, early, "--save-input")
        root = parse(saved)
        drop_guest_connections(root)
        add_failure_digests(root)
        text = etree.tostring(root, encoding="unicode")
    others = [injection for injection in events if injection.option not in separate]
    flags = ["--simulate" if run else "--run", f"--save-graph={_GRAPH_FILE}", *(["--show-scores"] if scores else [])]
    output, after = tool.run(text, others, "--save-output", *flags)
    if _ENDS_AFTER_EVENTS.search(output.out):
        _, injected = tool.run(text, others, "--save-input")
        failing = [injection for injection in others if injection.option == "--op-fail"]
        output, after = tool.run(injected, failing, "--save-output", *flags)
    result = replace(parse_simulation(output.out, after), graph=output.graph)
    if output.incomplete:
        result = replace(result, stalls=find_stalls(read_cib(parse(text)), output.graph))
        result = replace(result, actions=tuple(_mark_stalled(action, result) for action in result.actions))
    if abort and may_promote(before := parse(text)) and (skipped := skipped_actions(read_cib(before), result)):
        failed = {GraphAction(item.resource, "start", item.node) for item in result.active if item.failed}
        failed &= {GraphAction(step.resource, step.task, step.node) for step in result.steps}
        succeeding = [injection for injection in others if injection.option != "--op-fail"]
        if succeeding == others or not failed:
            result = undo(result, before, skipped)
        elif failed <= skipped:
            # The transition ends before it reaches the start that would fail.
            return simulate(
                text, succeeding, scores=scores, abort=True, timeout=timeout, time_limit=time_limit, now=now
            )
    return _correct_status(tool, result) if run else result


def _mark_stalled(action: PlannedAction, run: Simulation) -> PlannedAction:
    """Mark *action* as blocked if no part of it has run.

    The scheduler's own summary lists such an action as runnable.
    """
    place = action.resource, action.node
    stall = next((candidate for candidate in run.stalls if (candidate.resource, candidate.node) == place), None)
    begun = any((step.resource, step.node) == place and step.task not in ("monitor", "notify") for step in run.steps)
    return action if stall is None or begun else replace(action, blocked=True, reason=stall.reason)


def _has_remote_nodes(cib: str) -> bool:
    view = read_cib(parse(cib))
    return not view.node_names.issubset(view.members)


def _correct_status(tool: _CrmSimulate, run: Simulation) -> Simulation:
    """Make the status changes that the controller makes during a transition but crm_simulate omits."""
    done = {
        task: {
            (step.resource, step.node)
            for step in run.steps
            if step.kind == ExecutedActionKind.RESOURCE and step.task == task
        }
        for task in ("delete", "start")
    }
    cleared = {(step.resource, step.node) for step in run.steps if step.task == "clear_failcount"}
    cancelled = 'operation="cancel"' in run.after
    unfenced = {step.node for step in run.steps if step.kind == ExecutedActionKind.FENCE and step.task == "on"}
    if not (run.aborted or cancelled or cleared or unfenced or run.fenced_guests or any(done.values())):
        return run
    root = parse(run.after)
    prune_history(root, done["delete"], done["start"])
    clear_failures(root, cleared)
    if failed := done["start"] & {(item.resource, item.node) for item in run.active if item.failed}:
        make_start_failures_fatal(root, failed)
    if unfenced:
        record_unfencing(root, unfenced, parse_xml(run.graph))
    for guest in run.fenced_guests:
        erase_node_history(root, guest, keep={resource for resource, node in done["start"] if node == guest})
    if cancelled:
        drop_cancelled(root)
    after = etree.tostring(root, encoding="unicode")
    if not (run.aborted or cancelled or run.fenced_guests):
        return replace(run, after=after)
    output, _ = tool.run(after, (), "--save-input")
    state = parse_simulation(output.out, after)
    return replace(run, active=state.active, nodes=state.nodes, after=after)


@dataclass(frozen=True)
class _Output:
    out: str
    graph: str
    incomplete: bool


@dataclass(frozen=True)
class _CrmSimulate:
    program: str
    now: str
    timeout: float
    time_limit: TimeLimit

    def run(self, cib: str, events: Iterable[Injection], save: str, *flags: str) -> tuple[_Output, str]:
        """Run crm_simulate. Return its output and the CIB written by the option *save*."""
        with tempfile.TemporaryDirectory(prefix="quorate-simulate-") as directory:
            before = Path(directory, "cib.xml")
            after = Path(directory, "after.xml")
            before.write_text(cib, encoding="utf-8")
            argv = [
                self.program,
                "--output-as=xml",
                f"--set-datetime={self.now}",
                f"--xml-file={before}",
                f"{save}={after}",
                *flags,
                *(f"{injection.option}={injection.value}" for injection in events),
            ]
            timeout = min(self.timeout, self.time_limit.remaining())
            try:
                done = subprocess.run(
                    argv,
                    capture_output=True,
                    text=True,
                    errors="replace",
                    timeout=timeout,
                    check=False,
                    cwd=directory,
                    stdin=subprocess.DEVNULL,
                    env=_environment(directory),
                )
            except subprocess.TimeoutExpired:
                if timeout < self.timeout:
                    raise TimeLimitReached(self.time_limit.seconds) from None
                raise SimulationTimeout(f"crm_simulate did not finish within {self.timeout:g} s") from None
            # crm_simulate also fails if it could run only a part of the transition, but then prints the result. If
            # crm_simulate prints no result after injected events, simulate() repeats the run without those events. Any
            # other error then occurs again.
            has_run = "<revised_cluster_status" in done.stdout or (
                "--simulate" in flags and _ENDS_AFTER_EVENTS.search(done.stdout)
            )
            if done.returncode != 0 and not has_run:
                raise Failed(_schema_message(cib) or f"crm_simulate failed: {_failure_message(done, directory)}")
            saved = after.read_text(encoding="utf-8") if after.exists() else cib
            graph_file = Path(directory, _GRAPH_FILE)
            graph = graph_file.read_text(encoding="utf-8") if graph_file.exists() else ""
            return _Output(done.stdout, graph, incomplete=done.returncode != 0), saved


def settle(
    cib: str | etree._Element,
    injections: Iterable[Injection] = (),
    *,
    persistent: Iterable[Injection] = (),
    scores: bool = False,
    timeout: float = TIMEOUT,
    time_limit: TimeLimit = UNLIMITED,
    limit: int = MAX_TRANSITIONS,
    abort: bool = False,
) -> tuple[Simulation, ...]:
    """Simulate transitions until the cluster settles, and return them in order.

    *injections* apply to the first transition, *persistent* ones to all. Between transitions, :mod:`.agent_attributes`
    stands in for the agents. The simulation ends after *limit* transitions; check ``settled`` on the last one.
    Transitions that end early because of *abort* (see :func:`simulate`) have a separate limit.
    """
    always = tuple(persistent)
    events = (*injections, *always)
    done: list[Simulation] = []
    aborts = 0
    while len(done) - aborts < limit and aborts < _MAX_ABORTS:
        last = simulate(cib, events, scores=scores, abort=abort, timeout=timeout, time_limit=time_limit)
        root = parse(last.after)
        changed = set_promotion_scores(root, last)
        changed |= set_agent_attributes(root, last)
        if changed:
            last = replace(last, after=etree.tostring(root, encoding="unicode"))
        done.append(last)
        if last.settled and not changed:
            break
        cib = last.after
        events = always
        aborts += last.aborted
    return tuple(done)


def steady_state(
    cib: str | etree._Element, *, scores: bool = False, timeout: float = TIMEOUT, time_limit: TimeLimit = UNLIMITED
) -> Simulation:
    """Return the state in which *cib* settles with every node online. Its status section is ignored."""
    root = parse(cib) if isinstance(cib, str) else copy.deepcopy(cib)
    set_running_status(root)
    record_first_starts(root, simulate(root, run=False, timeout=timeout, time_limit=time_limit).graph)
    return settle(root, scores=scores, timeout=timeout, time_limit=time_limit)[-1]


def cold_start(cib: etree._Element) -> Simulation:
    """Like :func:`steady_state`, but as if nothing were stopped, banned or in maintenance, and all tickets granted.

    Those temporary settings would hide what the configuration prevents. A missing fencing device is ignored for the
    same reason.
    """
    root = copy.deepcopy(cib)
    for element in root.xpath("configuration//nvpair | configuration/constraints/rsc_location"):
        if element.get("name") in _OPERATOR_STATE or element.get("id", "").startswith(CLI_PREFIXES):
            remove_element(element)
    if not read_cib(root).has_fencing_method:
        for pair in root.xpath("configuration/crm_config//nvpair[@name='stonith-enabled' or @name='fencing-enabled']"):
            remove_element(pair)
        for section in root.iterfind("configuration/crm_config"):
            options = etree.SubElement(section, "cluster_property_set", id="quorate-cold-start")
            etree.SubElement(options, "nvpair", id="quorate-cold-start-fencing", name="stonith-enabled", value="false")
    set_running_status(root)
    disable_migration_thresholds(root)
    grants = [ticket_grant(ticket) for ticket in sorted(set(root.xpath("configuration/constraints/*/@ticket")))]
    record_first_starts(root, simulate(root, grants, run=False).graph)
    return settle(root, grants)[-1]


def parse(cib: str) -> etree._Element:
    """Parse CIB XML. Raises Problem if it is malformed or its root is not ``<cib>``."""
    try:
        root = parse_xml(cib)
    except etree.XMLSyntaxError as error:
        raise Problem(f"the CIB is not well-formed XML: {error.msg}") from None
    if root.tag != "cib":
        raise Problem(f"not a CIB: the root element is <{root.tag!s}>")
    return root


def _downgrade(cib: str) -> str:
    """Make a CIB written by another version of Pacemaker usable by this crm_simulate.

    Since 2.1.7, ``in_ccm`` and ``crmd`` are timestamps, which older versions read as "offline". crm_simulate also
    refuses to modify a CIB whose feature set is newer than its own. At the first action of a heartbeat or nagios
    resource, it abandons the transition and still exits with 0. Those classes are scheduled like lsb.
    """
    cib = _UNSIMULATED_CLASS.sub(r"\1lsb", translate_newer_syntax(cib))
    cib = _MEMBERSHIP_TIMESTAMP.sub(lambda match: f'{match[1]}="{_LEGACY_MEMBERSHIP[match[1]]}"', cib)
    written = _FEATURE_SET_ATTRIBUTE.match(cib)
    if written is None or version_tuple(written[2]) <= version_tuple(FEATURE_SET):
        return cib
    return f"{written[1]}{FEATURE_SET}{cib[written.end() :]}"


def _environment(directory: str) -> dict[str, str]:
    # Do not inherit CIB_file, CIB_shadow or PCMK_*, which could select a live cluster or another CIB. Keep
    # crm_simulate's shadow copy in the temporary directory, away from the cluster's files.
    return {
        "PATH": os.environ.get("PATH", os.defpath),
        "LC_ALL": "C",
        "TZ": "UTC",
        "HOME": directory,
        "TMPDIR": directory,
        "CIB_shadow_dir": directory,
        "PCMK_logfile": "none",
    }


def _check_nodes(cib: str | etree._Element, injections: tuple[Injection, ...]) -> None:
    # For an unknown node, crm_simulate aborts on an injected failure and silently creates the node on --node-up.
    named = {injection.node for injection in injections if injection.node}
    if not named:
        return
    root = parse(cib) if isinstance(cib, str) else cib
    known = {
        node.get("uname") for path in ("configuration/nodes/node", "status/node_state") for node in root.iterfind(path)
    }
    for name in sorted(named):
        if name not in known:
            raise Problem(f"the CIB has no node {name!r}")


def _schema_message(cib: str) -> str:
    """Name the element that violates the schema, if any. crm_simulate's line numbers refer to a temporary file."""
    try:
        error = schema_error(parse(cib))
    except Problem:
        return ""
    if error is None:
        return ""
    element, message = error
    return (
        f"Pacemaker rejects the CIB: {element.get('id', element.tag)!s} does not conform to the CIB schema: {message}"
    )


def _failure_message(done: subprocess.CompletedProcess[str], directory: str) -> str:
    message = _clean_stderr(done.stderr, directory)
    if not message:
        try:
            status = parse_xml(done.stdout).find("status")
            message = "" if status is None else " ".join([status.get("message", ""), *status.itertext()])
        except etree.XMLSyntaxError:
            message = done.stdout
    return " ".join(message.split())[:600] or f"exit code {done.returncode}"


def _clean_stderr(text: str, directory: str) -> str:
    # Validation errors are repeated for every schema tried, and contain the path of the temporary file.
    lines = (line.replace(f"{directory}/", "").strip() for line in text.splitlines())
    return "\n".join(dict.fromkeys(line for line in lines if line))
