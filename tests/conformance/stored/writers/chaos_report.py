"""Write a chaos report to the archive in the first argument, with the code of an earlier commit. See ../README.md."""

import sys
import tarfile
import tempfile
from dataclasses import replace
from pathlib import Path

from quorate.lab.report import write

try:
    from tests.support import chaos_runs as runs
except ImportError:
    from tests.unit import chaos_runs as runs

with tempfile.TemporaryDirectory() as temporary:
    folder = Path(temporary)
    run = getattr(runs, "judged", runs.outcome)
    outcomes = [
        run(replace(runs.KILL, rate=2.0), folder),
        runs.outcome(replace(runs.POWER, rate=0.3, verdicts=(runs.LOST,)), folder),
    ]
    if hasattr(runs, "save"):
        runs.save(folder, outcomes)
    else:
        write.save(folder, runs.HEADER, outcomes)
    with tarfile.open(sys.argv[1], "w:xz") as archive:
        archive.add(folder, ".")
