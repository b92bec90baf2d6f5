"""Ask Pacemaker's own scheduler, offline, what it would do: one run of ``crm_simulate`` on one CIB.

Nothing of the machine plays a part: neither a cluster that runs on it, nor its clock (rules are judged at
:data:`NOON`), nor the environment. A run costs 50-100 ms for a small cluster.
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

from quorate.cib.safe_xml import parse_xml
from quorate.cib.scheduler.result import Simulation, parse_simulation
from quorate.cib.scheduler.synthetic_status import (
    FEATURES,
    add_promotion_scores,
    complete_failures,
    drop_cancelled,
    forget,
    forgive,
    set_running_status,
)
from quorate.lib.errors import Failed, Problem, Unavailable
from quorate.lib.version import version_tuple

PACKAGE = "pacemaker-cli-utils"
TIMEOUT = 60.0
"""Seconds for one run, unless told otherwise."""

NOON = "2024-01-02T12:00:00Z"
"""When it is, for the rules of a CIB: a Tuesday's noon, the same for every run."""

TRANSITIONS = 8
"""How many transitions a cluster may need to come to rest after one event: more is a cluster that never does."""

_SINCE = re.compile(r'\b(in_ccm|crmd)="[1-9]\d+"')
_WRITTEN_BY = re.compile(r'((?:<\?[^>]*>\s*)?<cib\b[^>]*?\bcrm_feature_set=")([\d.]+)')
_HELD = {"in_ccm": "true", "crmd": "online"}
_NODE_OPTIONS = {"--node-up": "online", "--node-down": "offline", "--node-fail": "failing"}
_FAILURE = "--op-inject"


class TooLong(Failed):
    """The scheduler gave no answer in time."""


@dataclass(frozen=True)
class Injection:
    """One thing that crm_simulate is told to have happened: its *option* and *value*. Made by the functions below."""

    option: str
    value: str

    @property
    def node(self) -> str:
        """The node that it happens to; empty when it is not about one."""
        if self.option in _NODE_OPTIONS:
            return self.value
        if self.option in (_FAILURE, "--op-fail"):
            return self.value.rpartition("=")[0].rpartition("@")[2]
        return ""


def node_up(node: str) -> Injection:
    """*node* joins, or comes back."""
    return Injection("--node-up", node)


def node_down(node: str) -> Injection:
    """*node* has left in an orderly way: it needs no fencing."""
    return Injection("--node-down", node)


def node_fail(node: str) -> Injection:
    """*node* is lost without a word."""
    return Injection("--node-fail", node)


def quorum(held: bool) -> Injection:
    """Whether the partition that is asked about has quorum."""
    return Injection("--quorum", "true" if held else "false")


def watchdog(present: bool) -> Injection:
    """Whether the cluster has an active watchdog device."""
    return Injection("--watchdog", "true" if present else "false")


def op_failed(resource: str, operation: str, node: str, rc: int = 7, *, interval: int = 0) -> Injection:
    """The operation has ended with *rc* on *node*; *interval* in milliseconds. The failure count goes up."""
    return Injection(_FAILURE, f"{resource}_{operation}_{interval}@{node}={rc}")


def op_will_fail(resource: str, operation: str, node: str, rc: int = 1, *, interval: int = 0) -> Injection:
    """If the transition comes to this operation, it ends with *rc*: the transition stops there."""
    return Injection("--op-fail", f"{resource}_{operation}_{interval}@{node}={rc}")


def ticket_grant(ticket: str) -> Injection:
    """The site is granted *ticket*."""
    return Injection("--ticket-grant", ticket)


def ticket_revoke(ticket: str) -> Injection:
    """The site loses *ticket*."""
    return Injection("--ticket-revoke", ticket)


def simulate(
    cib: str | etree._Element,
    injections: Iterable[Injection] = (),
    *,
    scores: bool = False,
    run: bool = True,
    timeout: float = TIMEOUT,
    now: str = NOON,
) -> Simulation:
    """One transition: what the scheduler does with the whole *cib* (not changed) once *injections* have happened.

    With *run* it is carried out, every action succeeding but those that :func:`op_will_fail` names; without, it is
    only planned. *now* is the time (ISO 8601) for rules and expiry. Often more than one transition is needed until
    nothing is left to do: see :func:`settle`.

    Raises :class:`Problem` for a node that the CIB does not have, :class:`Failed` with the tool's words when it
    refuses the CIB (:class:`TooLong` after *timeout* seconds), :class:`Unavailable` when it is not installed.
    """
    program = shutil.which("crm_simulate")
    if program is None:
        raise Unavailable(f"crm_simulate is not installed; install it with: apt-get install {PACKAGE}")
    told = tuple(injections)
    _check_nodes(cib, told)
    text = _plain(cib if isinstance(cib, str) else etree.tostring(cib, encoding="unicode"))
    tool = _Tool(program, now, timeout)
    complaints: list[str] = []
    failures = [injection for injection in told if injection.option == _FAILURE]
    if failures:
        # Injected in a run of their own, so that what is wrong with them can be put right before it is acted upon.
        printed, text = tool.run(text, failures, "--save-input")
        complaints.append(parse_simulation(printed.out, text, printed.err).errors)
        root = parse(text)
        complete_failures(root)
        text = etree.tostring(root, encoding="unicode")
    others = [injection for injection in told if injection.option != _FAILURE]
    flags = ["--simulate" if run else "--run", *(["--show-scores"] if scores else [])]
    printed, after = tool.run(text, others, "--save-output", *flags)
    result = parse_simulation(printed.out, after, printed.err)
    complaints.append(result.errors)
    if run:
        result = _as_cluster_would(tool, result)
    return replace(result, errors="\n".join(filter(None, complaints)))


def _as_cluster_would(tool: _Tool, run: Simulation) -> Simulation:
    """*run* with the state that a cluster would be in after it, where crm_simulate keeps more than that."""
    done = {
        task: {(step.resource, step.node) for step in run.steps if step.kind == "resource" and step.task == task}
        for task in ("delete", "start")
    }
    forgiven = {(step.resource, step.node) for step in run.steps if step.task == "clear_failcount"}
    cancelled = 'operation="cancel"' in run.after
    if not (cancelled or forgiven or any(done.values())):
        return run
    root = parse(run.after)
    forget(root, done["delete"], done["start"])
    forgive(root, forgiven)
    if cancelled:
        drop_cancelled(root)
    after = etree.tostring(root, encoding="unicode")
    if not cancelled:
        return replace(run, after=after)
    printed, _ = tool.run(after, (), "--save-input")
    state = parse_simulation(printed.out, after)
    return replace(run, active=state.active, nodes=state.nodes, after=after)


@dataclass(frozen=True)
class _Printed:
    out: str
    err: str


@dataclass(frozen=True)
class _Tool:
    program: str
    now: str
    timeout: float

    def run(self, cib: str, told: Iterable[Injection], save: str, *flags: str) -> tuple[_Printed, str]:
        """What it printed, and the CIB that it saved by the option *save*."""
        with tempfile.TemporaryDirectory(prefix="quorate-simulate-") as folder:
            before, after = Path(folder, "cib.xml"), Path(folder, "after.xml")
            before.write_text(cib, encoding="utf-8")
            argv = [
                self.program,
                "--output-as=xml",
                f"--set-datetime={self.now}",
                f"--xml-file={before}",
                f"{save}={after}",
                *flags,
                *(f"{injection.option}={injection.value}" for injection in told),
            ]
            try:
                done = subprocess.run(
                    argv,
                    capture_output=True,
                    text=True,
                    errors="replace",
                    timeout=self.timeout,
                    check=False,
                    cwd=folder,
                    stdin=subprocess.DEVNULL,
                    env=_environment(folder),
                )
            except subprocess.TimeoutExpired:
                raise TooLong(f"crm_simulate gave no answer within {self.timeout:g} s") from None
            if done.returncode != 0:
                raise Failed(f"crm_simulate refuses: {_refusal(done, folder)}")
            saved = after.read_text(encoding="utf-8") if after.exists() else cib
            return _Printed(done.stdout, _complaints(done.stderr, folder)), saved


def settle(
    cib: str | etree._Element,
    injections: Iterable[Injection] = (),
    *,
    lasting: Iterable[Injection] = (),
    scores: bool = False,
    timeout: float = TIMEOUT,
    limit: int = TRANSITIONS,
) -> tuple[Simulation, ...]:
    """:func:`simulate`, and again until nothing is left to do: the transitions.

    What no scheduler can know is what an agent says of its instances: each running instance of a promotable clone
    is taken to be fit for promotion. *lasting* injections are told at every run, the others at the first alone.
    At most *limit* runs: when the last one still does something, the cluster does not come to rest.
    """
    always = tuple(lasting)
    done = [simulate(cib, (*injections, *always), scores=scores, timeout=timeout)]
    while len(done) < limit:
        last = done[-1]
        root = parse(last.after)
        fresh = add_promotion_scores(root, ((active.resource, active.node) for active in last.active))
        if last.at_rest and not fresh:
            break
        done.append(simulate(root if fresh else last.after, always, scores=scores, timeout=timeout))
    return tuple(done)


def running(cib: str | etree._Element, *, scores: bool = False, timeout: float = TIMEOUT) -> Simulation:
    """The configuration of *cib* at rest, every node online with quorum; its own status section plays no part."""
    root = parse(cib) if isinstance(cib, str) else copy.deepcopy(cib)
    set_running_status(root)
    return settle(root, scores=scores, timeout=timeout)[-1]


def parse(cib: str) -> etree._Element:
    """The text of a CIB as an element. Raises :class:`Problem` when it is none."""
    try:
        root = parse_xml(cib)
    except etree.XMLSyntaxError as error:
        raise Problem(f"the CIB is not well-formed XML: {error.msg}") from None
    if root.tag != "cib":
        raise Problem(f"not a CIB: the root element is <{root.tag!s}>")
    return root


def _plain(cib: str) -> str:
    """*cib* in words that every release understands.

    From 2.1.7 on Pacemaker writes since when a node is a member, which an older crm_simulate takes for not at all; and
    it changes no CIB of a newer release than its own.
    """
    cib = _SINCE.sub(lambda found: f'{found[1]}="{_HELD[found[1]]}"', cib)
    written = _WRITTEN_BY.match(cib)
    if written is None or version_tuple(written[2]) <= version_tuple(FEATURES):
        return cib
    return f"{written[1]}{FEATURES}{cib[written.end() :]}"


def _environment(folder: str) -> dict[str, str]:
    # No CIB_file, CIB_shadow or PCMK_*: those would turn the tool to a live cluster or another CIB. It works on a
    # shadow copy, which belongs in the private folder and not among the cluster's own.
    return {
        "PATH": os.environ.get("PATH", os.defpath),
        "LC_ALL": "C",
        "TZ": "UTC",
        "HOME": folder,
        "TMPDIR": folder,
        "CIB_shadow_dir": folder,
        "PCMK_logfile": "none",
    }


def _check_nodes(cib: str | etree._Element, injections: tuple[Injection, ...]) -> None:
    # crm_simulate aborts on a failure of a node that it does not know, and makes one up for --node-up.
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


def _refusal(done: subprocess.CompletedProcess[str], folder: str) -> str:
    words = _complaints(done.stderr, folder)
    if not words:
        try:
            status = parse_xml(done.stdout).find("status")
            words = "" if status is None else " ".join([status.get("message", ""), *status.itertext()])
        except etree.XMLSyntaxError:
            words = done.stdout
    return " ".join(words.split())[:600] or f"exit code {done.returncode}"


def _complaints(text: str, folder: str) -> str:
    # The schema's complaints come once for every schema that is tried, and name our own temporary file.
    lines = (line.replace(f"{folder}/", "").strip() for line in text.splitlines())
    return "\n".join(dict.fromkeys(line for line in lines if line))
