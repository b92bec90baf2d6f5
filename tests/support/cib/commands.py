"""Run ``quorate cib`` on the regression inputs in ``cases/``."""

from __future__ import annotations

import contextlib
import io
import os
import subprocess
from pathlib import Path

from quorate.cib.crmsh.reader import crmsh_python
from quorate.cli.main import main

CASES = Path(__file__).with_name("cases")
_CRM = Path(__file__).with_name("crm.py")


def run_cib(*arguments: str | Path) -> tuple[int, str]:
    """Return the exit code, and standard output and standard error combined."""
    output, code = io.StringIO(), 0
    with contextlib.redirect_stdout(output), contextlib.redirect_stderr(output):
        try:
            main(["cib", *map(str, arguments)])
        except SystemExit as error:
            code = int(error.code or 0)
    return code, output.getvalue()


def crm_load(cib: Path, text: str, method: str = "update") -> None:
    """Load *text* into the CIB file *cib* with the real ``crm configure load METHOD``."""
    # --force: crmsh counts an agent that is not installed on this machine as an error.
    command = [*crmsh_python(), str(_CRM), "--force", "configure", "load", *method.split(), "-"]
    environment = {"PATH": os.environ["PATH"], "HOME": str(cib.parent), "CIB_file": str(cib)}
    done = subprocess.run(command, input=text, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
