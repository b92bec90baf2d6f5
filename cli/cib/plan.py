"""The commands ``quorate cib diff``, ``drift``, ``plan``, ``apply`` and ``rollback``."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable
from functools import partial

import click

from quorate.cib.canonical.normalize import normalize
from quorate.cib.formats.yaml_source import read_text
from quorate.cib.lint.check import check_change
from quorate.cib.plan import backups
from quorate.cib.plan.apply import Outcome, SettleTimeout, apply, roll_back
from quorate.cib.plan.diff import REMOVED, Change, Side, annotate_leftovers, differences
from quorate.cib.plan.merge import merge_configuration
from quorate.cib.plan.plan import load, make_plan, save
from quorate.cib.plan.reloading import builtin_reloadable_parameters, read_reloadable_parameters
from quorate.cib.plan.update import Update, update
from quorate.cib.sources.document import (
    LIVE,
    document_of,
    document_of_text,
    is_topology,
    parse_document,
    read_source,
    source_name,
)
from quorate.cli.access import Access, cluster_options
from quorate.cli.cib.options import ALLOW, TIMEOUT
from quorate.cli.cib.plan_text import change_lines, plan_lines
from quorate.cli.default_tls import tls_for_cib
from quorate.cli.output import echo, print_warnings
from quorate.lib.untrusted import printable

JSON = click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")


@click.command("diff")
@click.argument("old")
@click.argument("new", default=LIVE)
@cluster_options
@JSON
def diff_command(old: str, new: str, access: Access, as_json: bool) -> None:
    """Show the semantic differences between the configurations OLD and NEW (default: live).

    Each can be a topology file, CIB XML, crmsh text, '-' for standard input, or 'live'. Attribute set ids, irrelevant
    ordering and explicit default values are ignored. Secrets are redacted.

    \b
    Examples:
      quorate cib diff before.xml after.xml
      quorate cib diff topology.yaml --lab quorate

    \b
    Exit codes: 0 equivalent; 1 different; 2 invalid input; 3 cluster unavailable.
    """
    changes = _differences(old, new, access)
    _print_changes(changes, as_json)
    if not as_json and not changes:
        click.echo("no difference")
    sys.exit(1 if changes else 0)


@click.command("drift")
@click.argument("topology", metavar="TOPOLOGY")
@click.argument("current", metavar="[live|CIB]", default=LIVE)
@cluster_options
@JSON
def drift_command(topology: str, current: str, access: Access, as_json: bool) -> None:
    """Show how the cluster has drifted from TOPOLOGY: '+' is in the cluster only, '-' in the topology only.

    Differences that were probably left by a manual command (ban, standby, stop) are marked.

    \b
    Examples:
      quorate cib drift topology.yaml
      quorate cib drift topology.yaml --lab quorate --json

    \b
    Exit codes: 0 no drift; 1 drift found; 2 invalid input; 3 cluster unavailable.
    """
    changes = annotate_leftovers(_differences(topology, current, access), Side.NEW)
    _print_changes(changes, as_json)
    if not as_json:
        leftover_count = sum(bool(change.note) for change in changes)
        leftover = f", {leftover_count} probably left by a manual command" if leftover_count else ""
        summary = f"drift: {len(changes)} difference{'' if len(changes) == 1 else 's'}{leftover}"
        click.echo(summary if changes else "no drift")
    sys.exit(1 if changes else 0)


@click.command("plan")
@click.argument("new")
@click.option(
    "--against",
    default=LIVE,
    show_default=True,
    metavar="CIB",
    help="Plan against a saved CIB that includes its status.",
)
@click.option("--save", "file", metavar="FILE", help="Write the plan to FILE (mode 0600) for `quorate cib apply`.")
@click.option(
    "--prune", is_flag=True, help="Also remove every resource, constraint and setting that NEW does not have."
)
@ALLOW
@cluster_options
@JSON
def plan_command(
    *, new: str, against: str, file: str | None, prune: bool, allowed: tuple[str, ...], access: Access, as_json: bool
) -> None:
    """Show what loading NEW (a topology or CIB) would change, and which actions Pacemaker would take.

    Runs Pacemaker's scheduler on a copy of the current cluster state. The cluster is not modified.
    Without --prune, the plan changes only what NEW states. A change that introduces a lint error, or after which a
    resource cannot start, is refused.

    \b
    Examples:
      quorate cib plan topology.yaml --save change.plan
      quorate cib plan topology.yaml --host admin@n1
      quorate cib plan new.xml --against saved.xml --json

    \b
    Exit codes: 0 success; 1 configuration rejected by the scheduler; 2 invalid input or refused;
    3 tool or cluster unavailable.
    """
    cluster = access.gateway_for(against, new)
    current = document_of(against, cluster)
    stated = document_of(new, cluster, default_tls=partial(tls_for_cib, current.root, new, None))
    reloadable = read_reloadable_parameters(access.gateway) if against == LIVE else builtin_reloadable_parameters
    updated = Update(stated.root, ()) if prune else update(current.root, stated.root, stated.implied)
    checked = check_change(current.root, merge_configuration(current.root, updated.cib), allowed)
    plan = make_plan(current.root, updated.cib, reloadable)
    print_warnings([*updated.warnings, *checked])
    if file is not None:
        save(plan, file)
    if as_json:
        click.echo(json.dumps(plan.as_json(), indent=2))
        return
    _print_lines(plan_lines(plan))
    remaining = differences(normalize(updated.cib), normalize(stated.root))
    kept = [change for change in remaining if change.action == REMOVED]
    if kept:
        echo(f"Not in {stated.name}, and kept unless you add --prune:")
        for change in kept:
            echo(f"  {change.label}")
    if file is not None:
        echo(f"saved: {file}")


@click.command("apply")
@click.argument("file", metavar="PLAN")
@click.option("--rollback-on-failure", is_flag=True, help="Restore the previous configuration if verification fails.")
@TIMEOUT
@cluster_options
@JSON
def apply_command(file: str, rollback_on_failure: bool, timeout: float, access: Access, as_json: bool) -> None:
    """Apply PLAN (from `quorate cib plan --save`), wait for the cluster to settle, and verify the result.

    The plan is rejected if the configuration changed after it was made. The previous CIB is backed up in
    ~/.local/state/quorate/cib on this machine, which also needs Pacemaker's command-line tools.

    \b
    Examples:
      quorate cib apply change.plan --rollback-on-failure
      quorate cib apply change.plan --host admin@n1 --host admin@n2

    \b
    Exit codes: 0 success; 1 loading or verification failed; 2 invalid input; 3 tool or cluster unavailable;
    4 the configuration changed after the plan was made; 5 rolled back.
    """
    outcome = apply(load(file), access.gateway, rollback=rollback_on_failure, timeout=SettleTimeout(timeout))
    _print_outcome(outcome, "applied and verified" if outcome.backup else "nothing to do", as_json)


@click.command("rollback")
@click.argument("backup")
@TIMEOUT
@cluster_options
@JSON
def rollback_command(backup: str, timeout: float, access: Access, as_json: bool) -> None:
    """Restore the configuration from BACKUP (written by `quorate cib apply`) and verify the result.

    The current CIB is backed up first. Resources that have failed since BACKUP was written are cleaned up.

    \b
    Examples:
      quorate cib rollback ~/.local/state/quorate/cib/20250101T120000Z.xml

    \b
    Exit codes: 0 success; 1 loading or verification failed; 2 invalid input; 3 tool or cluster unavailable;
    4 the configuration changed concurrently.
    """
    document = parse_document(read_text(backup), backup)
    outcome = roll_back(
        document.xml(), access.gateway, timeout=SettleTimeout(timeout), backup_dir=backups.default_directory()
    )
    _print_outcome(outcome, "rolled back and verified", as_json)


def _differences(old: str, new: str, access: Access) -> tuple[Change, ...]:
    cluster = access.gateway_for(old, new)
    sources = [(source, read_source(source, cluster)) for source in (old, new)]
    cibs = {source: parse_document(text, source_name(source)) for source, text in sources if not is_topology(text)}
    # If one source is a topology without the key tls and the other is a CIB, the topology takes its TLS mode from that
    # CIB.
    cib = next((document.root for document in cibs.values()), None)
    before, after = (
        cibs.get(source)
        or document_of_text(text, source_name(source), default_tls=partial(tls_for_cib, cib, source, None))
        for source, text in sources
    )
    return differences(normalize(before.root), normalize(after.root))


def _print_lines(lines: Iterable[str]) -> None:
    for line in lines:
        # The lines quote only XML, which cannot contain ESC. So every ESC belongs to one of our colours.
        click.echo(printable(line, keep="\x1b"))


def _print_changes(changes: tuple[Change, ...], as_json: bool) -> None:
    if as_json:
        click.echo(json.dumps([change.as_json() for change in changes], indent=2))
        return
    _print_lines(change_lines(changes))


def _print_outcome(outcome: Outcome, success: str, as_json: bool) -> None:
    backup = None if outcome.backup is None else str(outcome.backup)
    if as_json:
        data = {
            "differences": list(outcome.differences),
            "backup": backup,
            "seconds": round(outcome.seconds, 1),
        }
        click.echo(json.dumps(data, indent=2))
    else:
        for line in outcome.differences:
            echo(f"verification failed: {line}", colour="red")
        if not outcome.differences:
            echo(f"{success} ({outcome.seconds:.0f} s)" if outcome.backup else success)
        if backup is not None:
            echo(f"CIB backup: {backup}")
    sys.exit(1 if outcome.differences else 0)
