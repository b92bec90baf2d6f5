"""The command behind ``make test-all``, ``make nightly`` and ``make stage``."""

from __future__ import annotations

import fcntl
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

import click

from tests.gate.record import Record, read_checkout
from tests.gate.runner import RECORD, RESULTS, Runner, Stopped
from tests.gate.stages import Stage
from tests.gate.verdict import PAGE, Verdict, judge, page, table


def gate_command(root: Path, gate: Sequence[Stage], nightly: Mapping[str, Sequence[Stage]]) -> click.Group:
    """Return the command for the checkout *root*."""
    by_name = {stage.name: stage for stages in (gate, *nightly.values()) for stage in stages}

    @click.group()
    def group() -> None:
        """Exit with 0 if all stages passed, 1 if one failed, 2 for wrong usage, and 3 if there is no verdict."""

    @group.command("all")
    def run_gate() -> None:
        """Run the stages of the release gate that have not passed on this code, and write its page."""
        _run(root, "The gate", gate, resume=True, writes_page=True)

    @group.command("nightly")
    @click.argument("jobs", nargs=-1, type=click.Choice(list(nightly)))
    def run_jobs(jobs: tuple[str, ...]) -> None:
        """Run the stages of the nightly JOBS that have not passed on this code. The default is all jobs."""
        names = dict.fromkeys(jobs or nightly)
        _run(root, f"Nightly {', '.join(names)}", [stage for job in names for stage in nightly[job]], resume=True)

    @group.command("stage")
    @click.argument("stages", nargs=-1, required=True, type=click.Choice(list(by_name)))
    def run_stages(stages: tuple[str, ...]) -> None:
        """Run the STAGES, even if they have passed. The gate and the jobs count these results."""
        names = dict.fromkeys(stages)
        _run(root, f"Stage {', '.join(names)}", [by_name[name] for name in names], resume=False)

    return group


def _run(root: Path, title: str, stages: Sequence[Stage], *, resume: bool, writes_page: bool = False) -> None:
    (root / RESULTS).mkdir(parents=True, exist_ok=True)
    with (root / RESULTS / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            record = Record.load(root / RECORD, read_checkout(root).code)
        except BlockingIOError:
            raise click.UsageError(f"another run is using {root / RESULTS}: wait for it, or end it") from None
        except (FileNotFoundError, subprocess.CalledProcessError):
            raise click.UsageError(f"cannot identify the code in {root}: install Git, and use a clone") from None
        except ValueError as error:
            raise click.UsageError(str(error)) from None

        done = [stage.name for stage in stages if resume and record.has_passed(stage.name)]
        click.echo(f"gate: seed {record.seed}; already passed on this code: {', '.join(done) or 'nothing'}")
        try:
            Runner(root, record).run([stage for stage in stages if stage.name not in done])
        except Stopped as reason:
            click.echo(f"{title}: {Verdict.UNKNOWN.name}. There is no verdict, because {reason}.")
            raise SystemExit(Verdict.UNKNOWN.value) from None

        checkout = read_checkout(root)
        verdict, explanation = judge(stages, record, checkout)
        if writes_page and checkout.is_committed:
            (root / PAGE).write_text(page(stages, record, checkout))
        click.echo(f"\n{table(stages, record)}\n{title}: {verdict.name}. {explanation}")
        raise SystemExit(verdict.value)
