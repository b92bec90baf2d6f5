"""Run ``quorate cib`` on the regression inputs in ``cases/``."""

from __future__ import annotations

import contextlib
import io
import os
import subprocess
from pathlib import Path

from quorate.cli.main import main

CASES = Path(__file__).with_name("cases")


def run_cib(*arguments: str | Path) -> tuple[int, str]:
    """Return the exit code, and standard output and standard error combined."""
    output, code = io.StringIO(), 0
    with contextlib.redirect_stdout(output), contextlib.redirect_stderr(output):
        try:
            main(["cib", *map(str, arguments)])
        except SystemExit as error:
            code = int(error.code or 0)
    return code, output.getvalue()


def crm_load(cib: Path, text: str) -> None:
    """Load *text* into the CIB file *cib* with the real ``crm configure load update``."""
    command = ["crm", "--force", "configure", "load", "update", "-"]
    environment = {**os.environ, "CIB_file": str(cib)}
    done = subprocess.run(command, input=text, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
