"""``quorate cib diff|drift|plan|apply|rollback``: what would change, what would come of it, and doing it."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import click

from quorate.cib.canonical.normalize import normalize
from quorate.cib.document import LIVE, Document, document_of, parse_document
from quorate.cib.plan import backups
from quorate.cib.plan.apply import Outcome, SettleTimeout, apply, roll_back
from quorate.cib.plan.cluster import Cluster, LocalCluster, query
from quorate.cib.plan.diff import Change, differences, leftovers
from quorate.cib.plan.plan import load, make_plan, save
from quorate.cib.plan.push import WAYS
from quorate.cib.plan.reloading import Reloadable, declared, read_reloadable_parameters
from quorate.cib.yaml_source import read_text
from quorate.cli.cib.plan_text import change_lines, plan_lines
from quorate.lab.cluster.lab import open_lab
from quorate.lab.cluster.plan_adapter import LabCluster
from quorate.lab.docker import engine
from quorate.lib.errors import Problem

LAB = click.option("--lab", "lab", metavar="NAME", help="'live' is the cluster of this lab, not this machine's.")
JSON = click.option("--json", "as_json", is_flag=True, help="For programs.")
DEADLINE = click.option(
    "--deadline",
    type=click.FloatRange(min=1),
    default=300.0,
    show_default=True,
    help="Seconds that the cluster gets to come to rest.",
)


@click.command("diff")
@click.argument("old")
@click.argument("new", default=LIVE)
@LAB
@JSON
def diff_command(old: str, new: str, lab: str | None, as_json: bool) -> None:
    """Show what differs in meaning between two configurations: OLD and NEW (default: live).

    Each is a topology, a CIB in XML, crmsh text, '-' for standard input, or 'live'. Ids of attribute sets, order
    without a meaning, defaults written out and the like are no differences. Secrets are not shown.

    \b
    Examples:
      quorate cib diff before.xml after.xml
      quorate cib diff topology.yaml --lab quorate

    \b
    Exit codes: 0 both mean the same; 1 they differ; 2 bad input; 3 no cluster answers.
    """
    changes = _differences(old, new, lab)
    _print_changes(changes, as_json)
    if not as_json and not changes:
        click.echo("no difference")
    sys.exit(1 if changes else 0)


@click.command("drift")
@click.argument("wanted", metavar="TOPOLOGY")
@click.argument("held", metavar="[live|CIB]", default=LIVE)
@LAB
@JSON
def drift_command(wanted: str, held: str, lab: str | None, as_json: bool) -> None:
    """Show how the cluster has drifted from TOPOLOGY: '+' is in the cluster only, '-' in the topology only.

    What looks like the leftover of a command (a ban, a standby, a stop) is named as such.

    \b
    Examples:
      quorate cib drift topology.yaml
      quorate cib drift topology.yaml --lab quorate --json

    \b
    Exit codes: 0 as in the topology; 1 drifted; 2 bad input; 3 no cluster answers.
    """
    changes = leftovers(_differences(wanted, held, lab), "new")
    _print_changes(changes, as_json)
    if not as_json:
        left = sum(bool(change.note) for change in changes)
        leftover = f", {left} of them like a command's leftover" if left else ""
        words = f"drifted in {len(changes)} place{'' if len(changes) == 1 else 's'}{leftover}"
        click.echo(words if changes else "no drift")
    sys.exit(1 if changes else 0)


@click.command("plan")
@click.argument("new")
@click.option("--against", default=LIVE, show_default=True, metavar="CIB", help="A saved CIB, with its status.")
@click.option("--save", "file", metavar="FILE", help="Keep the plan (mode 0600), for `quorate cib apply`.")
@LAB
@JSON
def plan_command(new: str, against: str, file: str | None, lab: str | None, as_json: bool) -> None:
    """Show what loading NEW (a topology or any CIB) would change, and what the scheduler would do about it.

    Pacemaker's own scheduler is asked, with the cluster's state as it is. Nothing is touched.

    \b
    Examples:
      quorate cib plan topology.yaml --save change.plan
      quorate cib plan topology.yaml --lab quorate
      quorate cib plan new.xml --against saved.xml --json

    \b
    Exit codes: 0 planned; 1 the scheduler refuses the configuration; 2 bad input; 3 a tool or the cluster is missing.
    """
    reloadable: Reloadable = declared
    if against == LIVE:
        cluster = _cluster(lab)
        held = parse_document(query(cluster), cluster.name)
        reloadable = read_reloadable_parameters(cluster)
    elif lab is not None:
        raise Problem("--lab and --against exclude each other: the lab's cluster is what 'live' means with --lab")
    else:
        held = _document(against, lab)
    plan = make_plan(held.root, _document(new, lab).root, reloadable)
    if file is not None:
        save(plan, file)
    if as_json:
        click.echo(json.dumps(plan.as_json(), indent=2))
        return
    for line in plan_lines(plan):
        click.echo(line)
    if file is not None:
        click.echo(f"saved: {file}")


@click.command("apply")
@click.argument("file", metavar="PLAN")
@click.option("--with", "how", type=click.Choice(list(WAYS)), default="crm", show_default=True, help="How to load it.")
@click.option("--rollback-on-failure", is_flag=True, help="Load the former configuration again if anything differs.")
@DEADLINE
@LAB
@JSON
def apply_command(
    file: str, how: str, rollback_on_failure: bool, deadline: float, lab: str | None, as_json: bool
) -> None:
    """Carry out exactly PLAN, saved by `quorate cib plan --save`, wait for the cluster, and verify.

    It is refused when the cluster's configuration changed since the plan was made. The former CIB is kept under
    ~/.local/state/quorate/cib.

    \b
    Examples:
      quorate cib apply change.plan --rollback-on-failure
      quorate cib apply change.plan --with cibadmin --lab quorate

    \b
    Exit codes: 0 all is as planned; 1 loading failed or something differs; 2 bad input; 3 a tool or the cluster is
    missing; 4 the configuration changed since the plan was made; 5 rolled back.
    """
    patience = SettleTimeout(deadline)
    done = apply(load(file), _cluster(lab), how=how, rollback=rollback_on_failure, patience=patience)
    _print_outcome(done, "applied: all is as planned" if done.copy else "nothing to do", as_json)


@click.command("rollback")
@click.argument("copy", metavar="COPY")
@DEADLINE
@LAB
@JSON
def rollback_command(copy: str, deadline: float, lab: str | None, as_json: bool) -> None:
    """Load the configuration of COPY, a CIB that `quorate cib apply` kept, again; wait, and verify.

    What is there now is kept first. Failures that came since are forgotten.

    \b
    Examples:
      quorate cib rollback ~/.local/state/quorate/cib/20250101T120000Z.xml

    \b
    Exit codes: 0 all is as it was; 1 loading failed or something differs; 2 bad input; 3 a tool or the cluster is
    missing; 4 the configuration changed at the last moment.
    """
    document = parse_document(read_text(copy), copy)
    done = roll_back(document.xml(), _cluster(lab), patience=SettleTimeout(deadline), where=backups.folder())
    _print_outcome(done, "rolled back: all is as it was", as_json)


def _cluster(lab: str | None) -> Cluster:
    return LocalCluster() if lab is None else LabCluster(open_lab(lab, engine.connect()))


def _document(source: str, lab: str | None) -> Document:
    if source == LIVE:
        cluster = _cluster(lab)
        return parse_document(query(cluster), cluster.name)
    return document_of(source)


def _differences(old: str, new: str, lab: str | None) -> tuple[Change, ...]:
    if lab is not None and LIVE not in (old, new):
        raise Problem("--lab says which cluster 'live' is, and neither of both is 'live'")
    return differences(*(normalize(_document(source, lab).root) for source in (old, new)))


def _print_changes(changes: tuple[Change, ...], as_json: bool) -> None:
    if as_json:
        click.echo(json.dumps([change.as_json() for change in changes], indent=2))
        return
    for line in change_lines(changes):
        click.echo(line)


def _print_outcome(done: Outcome, success: str, as_json: bool) -> None:
    copy = None if done.copy is None else str(Path(done.copy))
    if as_json:
        told = {
            "differences": list(done.differences),
            "copy": copy,
            "seconds": round(done.seconds, 1),
            "remarks": list(done.remarks),
        }
        click.echo(json.dumps(told, indent=2))
    else:
        for line in done.differences:
            click.echo(click.style(f"differs: {line}", fg="red"))
        for line in done.remarks:
            click.echo(f"remark: {line}")
        if not done.differences:
            click.echo(f"{success}{f' ({done.seconds:.0f} s)' if done.copy else ''}")
        if copy is not None:
            click.echo(f"the former CIB: {copy}")
    sys.exit(1 if done.differences else 0)
