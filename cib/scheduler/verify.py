"""Validate a CIB with Pacemaker's RELAX NG schema and ``crm_verify``."""

from __future__ import annotations

import copy
import os
import re
import shutil
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

from lxml import etree

from quorate.cib.formats.pasted import pasted_text_hint
from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.formats.schemas import SCHEMAS, with_empty_status, with_required_parts
from quorate.cib.scheduler.newer_syntax import translate_newer_syntax, use_installed_schema
from quorate.cib.scheduler.synthetic_status import disable_migration_thresholds, set_running_status
from quorate.lib.errors import Failed, Unavailable

PACKAGE = "pacemaker-cli-utils"
TIMEOUT = 120
"""Seconds allowed for crm_verify. It takes a second for 100 nodes, and minutes only beyond 1000."""

_ERROR = re.compile(r"^(?:\(\w+\)\s+)?(?:crit|error): (.+)", re.MULTILINE)
# "Blind faith" is logged whenever fencing is disabled, and crm_verify does not count it.
_WARNING = re.compile(r"^(?:\(\w+\)\s+)?warning: (?!Blind faith)(.+)", re.MULTILINE)
_UPGRADE_NOTE = re.compile(r"^(?:\(\w+\)\s+)?(?:INFO|DEBUG): .*\n?", re.MULTILINE)
"""What Pacemaker's stylesheets (upgrade-2.10.xsl) print while they convert a valid CIB of an old schema."""
_SUMMARY = "CIB did not pass schema validation"
"""The summary that Pacemaker 3.0 adds to any error, even if the schema accepts the CIB.

See ``pcmk__verify`` in pcmk_verify.c.
"""


@dataclass(frozen=True)
class VerifyMessages:
    """The distinct messages of crm_verify. It may list no *warnings* while there are *errors*."""

    errors: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


def verify(xml: str, name: str = "the CIB") -> tuple[str, ...]:
    """Validate the configuration of the CIB *xml*, ignoring its status section. Errors are prefixed with *name*.

    Returns warnings. A CIB from a newer Pacemaker gets a warning, because an older schema has to stand in for its own.

    Raises :class:`Failed` if the schema rejects it or crm_verify prints anything, even a warning. Raises
    :class:`Unavailable` if Pacemaker's tools are not installed.
    """
    try:
        root = with_empty_status(parse_xml(xml))
    except etree.XMLSyntaxError as error:
        raise Failed(f"{name}: not well-formed XML: {error.msg}{pasted_text_hint(xml)}") from None
    declared = root.get("validate-with", "")
    use_installed_schema(root)
    _validate_schema(root, name)
    reported = run_crm_verify(root)
    if messages := reported.errors + reported.warnings:
        raise Failed(f"{name}: crm_verify reported: {'; '.join(messages)}")
    used = root.get("validate-with", "")
    if used != declared:
        return (f"{name}: was checked with the schema {used}, because this machine does not have {declared}",)
    return ()


def run_crm_verify(root: etree._Element) -> VerifyMessages:
    """Run crm_verify on a copy of the ``<cib>`` element *root*, as if all nodes were online and had no history.

    Raises :class:`Unavailable` if crm_verify is not installed, or takes more than :data:`TIMEOUT` seconds.
    """
    running = with_required_parts(copy.deepcopy(root))
    # The real status section would cause warnings about offline nodes and past failures.
    set_running_status(running)
    disable_migration_thresholds(running)
    # A remote node that has never been seen counts as unclean while its connection is unmanaged.
    for name in running.xpath("configuration/resources/primitive[@provider='pacemaker'][@type='remote']/@id"):
        etree.SubElement(running.findall("status")[0], "node_state", id=name, uname=name, remote_node="true")
    xml = translate_newer_syntax(etree.tostring(running, encoding="unicode"))
    code, output = _run(xml, "-V")
    if code == 0 and not output:
        return VerifyMessages()
    if errors := _messages(_ERROR, output):
        causes = tuple(error for error in errors if error != _SUMMARY)
        return VerifyMessages(errors=causes or errors)
    # Pacemaker 2.1.5 only counts the warnings with -V. With -VV, it lists the warnings, but also lists some warnings
    # that it does not count.
    warnings = _messages(_WARNING, output)
    if not warnings:
        _, verbose_output = _run(xml, "-VV")
        warnings = _messages(_WARNING, verbose_output)
    if warnings:
        return VerifyMessages(warnings=warnings)
    summary = " ".join(output.split())
    if code == 0:
        return VerifyMessages(warnings=(summary,))
    return VerifyMessages(errors=(summary or f"exit code {code}",))


def _messages(pattern: re.Pattern[str], output: str) -> tuple[str, ...]:
    return tuple(dict.fromkeys(pattern.findall(output)))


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


def _run(xml: str, verbosity: str) -> tuple[int, str]:
    """Return the exit code and the output of crm_verify."""
    program = shutil.which("crm_verify")
    if program is None:
        raise Unavailable(f"crm_verify is not installed; install it with: apt-get install {PACKAGE}")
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
            raise Unavailable(f"crm_verify timed out after {TIMEOUT} s") from None
    return result.returncode, _UPGRADE_NOTE.sub("", result.stdout + result.stderr).strip()
