"""Validate a CIB with Pacemaker's RELAX NG schema and ``crm_verify``."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from lxml import etree

from quorate.cib.safe_xml import parse_xml
from quorate.cib.scheduler.synthetic_status import set_running_status
from quorate.cib.schemas import SCHEMAS
from quorate.lib.errors import Failed, Unavailable

PACKAGE = "pacemaker-cli-utils"
TIMEOUT = 120
"""Seconds allowed for crm_verify. It takes a second for 100 nodes, and minutes only beyond 1000."""

_LOG_LINE = re.compile(r"^(?:\(\w+\)\s+)?(?:crit|error|warning): (.+)", re.MULTILINE)


def verify(xml: str, name: str = "the CIB") -> None:
    """Validate the configuration of the CIB *xml*, ignoring its status section. Errors are prefixed with *name*.

    Raises :class:`Failed` if the schema rejects it or crm_verify prints anything, even a warning. Raises
    :class:`Unavailable` if Pacemaker's tools are not installed.
    """
    try:
        root = parse_xml(xml)
    except etree.XMLSyntaxError as error:
        raise Failed(f"{name}: not well-formed XML: {error.msg}") from None
    program = shutil.which("crm_verify")
    if program is None:
        raise Unavailable(f"crm_verify is not installed; install it with: apt-get install {PACKAGE}")
    _validate_schema(root, name)
    # The real status section would cause warnings about offline nodes and past failures.
    set_running_status(root)
    text = etree.tostring(root, encoding="unicode")
    if output := _run_crm_verify(program, text, name, "-V"):
        # -V only counts the warnings. -VV lists them, but also some that do not make a configuration invalid.
        messages = _LOG_LINE.findall(output) or _LOG_LINE.findall(_run_crm_verify(program, text, name, "-VV"))
        raise Failed(f"{name}: crm_verify reported: {'; '.join(dict.fromkeys(messages)) or ' '.join(output.split())}")


def _validate_schema(root: etree._Element, name: str) -> None:
    if root.tag != "cib":
        raise Failed(f"{name}: is not a CIB: the root element is <{root.tag!s}>")
    schema = root.get("validate-with", "")
    path = SCHEMAS / f"{schema}.rng"
    if not SCHEMAS.is_dir():
        raise Unavailable(f"Pacemaker's schemas are not in {SCHEMAS}; install them with: apt-get install {PACKAGE}")
    if "/" in schema or not path.is_file():
        raise Failed(f"{name}: the installed Pacemaker has no schema {schema!r}")
    grammar = etree.RelaxNG(etree.parse(str(path)))
    if not grammar.validate(root):
        error = grammar.error_log[0]
        where = f"{name}:{error.line}" if error.line else name
        raise Failed(f"{where}: not valid under {schema}: {error.message}")


def _run_crm_verify(program: str, xml: str, name: str, verbosity: str) -> str:
    """Return the output of crm_verify, which is empty if it has no objection."""
    with tempfile.TemporaryDirectory(prefix="quorate-verify-") as directory:
        file = Path(directory, "cib.xml")
        file.write_text(xml, encoding="utf-8")
        try:
            result = subprocess.run(
                [program, verbosity, "--xml-file", str(file)],
                capture_output=True,
                text=True,
                errors="replace",
                timeout=TIMEOUT,
                check=False,
                cwd=directory,
                env={**os.environ, "LC_ALL": "C"},
            )
        except subprocess.TimeoutExpired:
            raise Failed(f"{name}: crm_verify timed out after {TIMEOUT} s") from None
    return (result.stdout + result.stderr).strip() or (f"exit code {result.returncode}" if result.returncode else "")
