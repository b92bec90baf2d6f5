"""Load a configuration into a running cluster, provided that its current configuration is the expected one.

``crm configure load`` (crmsh 4.4) cannot do this while resources are running: ``replace`` refuses to erase, ``update``
never deletes, and ``push`` refuses to delete running resources. With XML input, ``push`` also treats cloned primitives
as deleted and rewrites constraints. The change is therefore loaded with ``cibadmin --patch``.
"""

from __future__ import annotations

import copy
import os
import shutil
import subprocess
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from lxml import etree

from quorate.cib.canonical.normalize import configuration, normalize
from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.formats.schemas import readable_schema
from quorate.cib.plan.errors import StalePlan
from quorate.cib.plan.merge import Version
from quorate.cib.scheduler.runner import PACKAGE, parse
from quorate.cib.sources.live import query
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.cluster.remote import Unreachable
from quorate.lib.errors import Failed, Problem, Unavailable
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Clock

QUERY_RETRY_TIMEOUT = 30.0
"""Seconds to retry the CIB query after a load command has failed."""

_CRM_EX_OLD = 103
"""cibadmin's exit code for "Update was older than existing configuration"."""


def require_unchanged(base: Version, live: Version, name: str) -> None:
    """Raise StalePlan if *live* differs from *base*, or Problem if it is another cluster."""
    if base.cluster and live.cluster and base.cluster != live.cluster:
        raise Problem(f"{name}: the cluster is {live.cluster!r}, but the plan was made for {base.cluster!r}")
    if (base.admin_epoch, base.epoch) != (live.admin_epoch, live.epoch):
        old = f"{base.admin_epoch}.{base.epoch}"
        new = f"{live.admin_epoch}.{live.epoch}"
        raise StalePlan(
            f"{name}: the configuration changed since the plan was made (epoch {old}, now {new}); make a new plan"
        )
    if base.digest != live.digest:
        raise StalePlan(f"{name}: the configuration content changed although the epoch is the same; make a new plan")


def require_tools() -> None:
    """Raise Unavailable unless this machine can prepare and verify a change.

    Call this function before anything is changed.
    """
    if missing := [program for program in ("crm_diff", "crm_simulate") if not shutil.which(program)]:
        raise Unavailable(
            f"this machine needs {' and '.join(missing)} to prepare and verify the change; nothing was changed. "
            f"Install Pacemaker's tools with: apt-get install {PACKAGE}"
        )


class _LoadError(Exception):
    """A load command reported failure. The configuration may have been loaded nevertheless."""


def load(cluster: Gateway, current: etree._Element, section: str, schema: str, *, clock: Clock = time) -> None:
    """Replace the configuration of *cluster* with *section* (XML), if it still matches the CIB *current*.

    Pacemaker checks the epoch and applies the change in one step. A non-empty *schema* becomes ``validate-with``,
    but only as far as the cluster can read it, because a backup may come from a newer Pacemaker.

    Raises:
        StalePlan: The configuration no longer matches *current*.
        Failed: Loading failed. The message states whether anything was changed.
        Unavailable: A required tool is not installed.
    """
    target = copy.deepcopy(current)
    new_section = parse_xml(section)
    target.replace(configuration(target), new_section)
    if schema:
        target.set("validate-with", readable_schema(current.get("validate-with", ""), schema))
    try:
        _load_patch(cluster, current, target)
    except (_LoadError, Unreachable) as error:
        # A command that timed out or lost its connection may still have taken effect, so it is never repeated.
        live = _query_after_failure(cluster, str(error), clock)
        if normalize(live) == normalize(target):
            return
        if normalize(live) == normalize(current) and isinstance(error, Unreachable):
            raise Failed(
                f"{error}; the configuration is unchanged so far, but the command may still be running: "
                "wait a minute, then check it with `quorate cib diff`"
            ) from None
        if normalize(live) == normalize(current):
            raise Failed(f"{cluster.node}: nothing was changed: {error}") from None
        raise Failed(
            f"{cluster.node}: {error}; the configuration matches neither the previous nor the planned one, "
            "check it with `quorate cib diff`"
        ) from None


def _query_after_failure(cluster: Gateway, error: str, clock: Clock) -> etree._Element:
    for _ in Deadline(clock, QUERY_RETRY_TIMEOUT).polls(1.0):
        with suppress(Problem):
            return parse(query(cluster))
    raise Failed(f"{cluster.node}: {error}; the CIB cannot be queried, so it is unknown whether it was changed")


def _load_patch(cluster: Gateway, current: etree._Element, target: etree._Element) -> None:
    result = cluster.run(["cibadmin", "--patch", "--sync-call", "--xml-pipe"], stdin=patch(current, target))
    if (
        result.rc == _CRM_EX_OLD
        or "older than existing" in result.summary()
        or "update diff failed" in result.summary()
    ):
        raise StalePlan(f"{cluster.node}: the configuration changed concurrently; nothing was loaded")
    if result.rc != 0:
        raise _LoadError(f"`cibadmin --patch` failed: {result.summary()}")


def patch(current: etree._Element, target: etree._Element) -> str:
    """Return the input for ``cibadmin --patch`` that turns *current* into *target*, using the local ``crm_diff``.

    The patch requires the epoch of *current* but accepts any ``num_updates``, so status updates do not invalidate it.
    """
    require_tools()
    old, new = (_without_status(root) for root in (current, target))
    new.set("epoch", str(int(current.get("epoch", "0")) + 1))
    new.set("num_updates", "0")
    with tempfile.TemporaryDirectory(prefix="quorate-plan-") as directory:
        old_file = Path(directory, "old.xml")
        old_file.write_bytes(etree.tostring(old))
        new_file = Path(directory, "new.xml")
        new_file.write_bytes(etree.tostring(new))
        environment = {"PATH": os.environ.get("PATH", os.defpath), "LC_ALL": "C", "HOME": directory}
        try:
            process = subprocess.run(
                ["crm_diff", f"--original={old_file}", f"--new={new_file}"],
                capture_output=True,
                text=True,
                check=False,
                timeout=120,
                env=environment,
            )
        except subprocess.TimeoutExpired:
            raise Failed("crm_diff timed out after 120 s") from None
    try:
        root = parse_xml(process.stdout)
    except etree.XMLSyntaxError:
        raise Failed(
            f"crm_diff did not produce a patch: {' '.join(process.stderr.split()) or f'exit code {process.returncode}'}"
        ) from None
    source = root.find("version/source")
    if root.get("format") != "2" or source is None:
        raise Failed("crm_diff produced an unsupported v1 patch: the CIB needs crm_feature_set 3.0.9 or later")
    source.attrib.pop("num_updates", None)
    root.attrib.pop("digest", None)
    return etree.tostring(root, encoding="unicode")


def _without_status(root: etree._Element) -> etree._Element:
    result = copy.deepcopy(root)
    for status in result.findall("status"):
        result.remove(status)
    return result
