"""Read crmsh text, as printed by ``crm configure show``, with the installed crmsh."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from lxml import etree

from quorate.cib.formats.pasted import pasted_text_hint
from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.formats.schemas import newest_schema
from quorate.cib.formats.source_line import set_source_line
from quorate.cib.generate.xml import new_cib
from quorate.lib.errors import Problem, Unavailable

TIMEOUT = 120
"""Seconds allowed for one conversion."""

CONVERTER = Path(__file__).with_name("converter.py")
_COMMENT_OR_STRING = re.compile(r"""(?<!\S)#[^\n]*|"(?:\\.|[^"\\\n])*"|'[^'\n]*'""", re.DOTALL | re.ASCII)
_USE_XML = "use the XML from `cibadmin --query` instead"


def read_crm(text: str, name: str) -> etree._Element:
    """Convert *text* to a ``<cib>`` element. Each element's ``sourceline`` is the first line of its command.

    This runs crmsh's library in a child process, which starts no program and does not contact a cluster.

    Raises:
        Problem: crmsh rejects the text, or would misread a pasted character. The message has the file *name* and line.
        Unavailable: crmsh or Pacemaker's schemas are not installed, or crmsh fails or takes too long.
    """
    empty = parse_xml("<configuration><crm_config/><nodes/><resources/><constraints/></configuration>")
    request = {"text": text, "cib": etree.tostring(new_cib(empty), encoding="unicode")}
    try:
        answer = json.loads(run_converter(json.dumps(request)))
    except Unavailable as error:
        raise Unavailable(f"{name}: {error}") from None
    if "error" in answer:
        cause = " ".join(answer["error"].split())
        raise Problem(f"{name}:{answer['line']}: crmsh reports: {cause}{pasted_text_hint(text)}")
    # crmsh takes a pasted character for a part of a name or value. Within plain quotes, such a character is intended.
    if hint := pasted_text_hint(_COMMENT_OR_STRING.sub(lambda match: "\n" * match[0].count("\n"), text)):
        raise Problem(f"{name}: crmsh would misread this text{hint}")
    try:
        root = parse_xml(answer["cib"], remove_blank_text=True, remove_comments=True)
    except etree.XMLSyntaxError as error:
        raise Problem(f"{name}: {error.msg}") from None
    _restore_source_lines(root, answer["lines"])
    # crmsh 4.4 gives this element an id, which the schema forbids (fix_node_ids in its cibconfig.py).
    for podman in root.iter("podman"):
        podman.attrib.pop("id", None)
    return root


def crmsh_python() -> list[str]:
    """Return the command for the Python that has crmsh. Raises :class:`Unavailable` if crmsh cannot be used."""
    program = shutil.which("crm") or shutil.which("crm", path="/usr/sbin")
    if program is None or newest_schema() is None:
        raise Unavailable(
            f"reading crmsh syntax needs crmsh; run `apt-get install crmsh pacemaker-cli-utils`, or {_USE_XML}"
        )
    first_line = Path(program).read_text(encoding="utf-8", errors="replace").partition("\n")[0]
    if not first_line.startswith("#!") or "python" not in first_line:
        raise Unavailable(f"{program} is not crmsh's Python program; {_USE_XML}")
    return [*first_line.removeprefix("#!").split(), "-I", "-B"]


def run_converter(request: str) -> str:
    """Return the answer of :mod:`.converter` to *request*, both JSON.

    Raises :class:`Unavailable` if the converter does not answer.
    """
    # An empty home directory keeps the user's crmsh settings out of the result.
    with tempfile.TemporaryDirectory(prefix="quorate-crmsh-") as home:
        try:
            result = subprocess.run(
                [*crmsh_python(), str(CONVERTER)],
                input=request,
                capture_output=True,
                text=True,
                timeout=TIMEOUT,
                check=False,
                cwd=home,
                env={"PATH": os.defpath, "HOME": home},
            )
        except subprocess.TimeoutExpired:
            raise Unavailable(f"crmsh did not finish within {TIMEOUT} s; {_USE_XML}") from None
        except OSError as error:
            raise Unavailable(f"crmsh cannot be started: {error.strerror}; {_USE_XML}") from None
    if result.returncode != 0:
        cause = result.stderr.strip().rpartition("\n")[2] or f"exit code {result.returncode}"
        raise Unavailable(f"crmsh failed: {cause}; {_USE_XML}")
    return result.stdout


def _restore_source_lines(root: etree._Element, lines: dict[str, int]) -> None:
    """Apply the line numbers, given by XPath, and restore the file's order. The scheduler breaks ties by that order."""
    tree = root.getroottree()
    for element in root.iter(etree.Element):
        parent = element.getparent()
        inherited = None if parent is None else parent.sourceline
        set_source_line(element, lines.get(tree.getpath(element), inherited))
    for section in root.iterfind("configuration/*"):
        section[:] = sorted(section, key=lambda element: element.sourceline or 0)
        if len(section):
            set_source_line(section, section[0].sourceline)
