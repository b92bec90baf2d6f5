"""Run ``quorate cib`` on the regression inputs in ``cases/``."""

from __future__ import annotations

import contextlib
import io
import os
import subprocess
from pathlib import Path
from typing import NamedTuple

from quorate.cib.crmsh.reader import crmsh_python
from quorate.cli.main import main

CASES = Path(__file__).with_name("cases")
_CRM = Path(__file__).with_name("crm.py")


class CibResult(NamedTuple):
    """The exit *code* of a command, and its standard output and standard error combined."""

    code: int
    output: str


def run_cib(*arguments: str | Path) -> CibResult:
    """Run ``quorate cib`` in this process."""
    output = io.StringIO()
    code = 0
    with contextlib.redirect_stdout(output), contextlib.redirect_stderr(output):
        try:
            main(["cib", *map(str, arguments)])
        except SystemExit as error:
            code = int(error.code or 0)
    return CibResult(code, output.getvalue())


def crm_load(cib: Path, text: str, method: str = "update") -> None:
    """Load *text* into the CIB file *cib* with the real ``crm configure load METHOD``."""
    # --force: crmsh counts an agent that is not installed on this machine as an error.
    command = [*crmsh_python(), str(_CRM), "--force", "configure", "load", *method.split(), "-"]
    environment = {"PATH": os.environ["PATH"], "HOME": str(cib.parent), "CIB_file": str(cib)}
    done = subprocess.run(command, input=text, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def crm_load_into_empty_cib(folder: Path, method: str, text: str) -> str:
    """Run ``crm configure load`` on an empty three-node CIB and return the resulting XML."""
    cib_file = folder / "held.xml"
    empty = subprocess.run(["cibadmin", "--empty"], capture_output=True, text=True, check=True).stdout
    nodes = "".join(f'<node id="{number}" uname="n{number}"/>' for number in (1, 2, 3))
    bootstrap_options = (
        '<cluster_property_set id="cib-bootstrap-options">'
        '<nvpair id="cib-bootstrap-options-dc-version" name="dc-version" value="2.1.5"/></cluster_property_set>'
    )
    cib_file.write_text(
        empty.replace("<nodes/>", f"<nodes>{nodes}</nodes>").replace(
            "<crm_config/>", f"<crm_config>{bootstrap_options}</crm_config>"
        )
    )
    crm_load(cib_file, text, method)
    return cib_file.read_text()
