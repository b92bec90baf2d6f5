"""A configuration into a running cluster, only if the one that is there is still the one that was looked at.

crmsh's own ``configure load`` cannot do this while resources run (crmsh 4.4): ``replace`` refuses to erase, ``update``
never deletes, ``push`` refuses to delete what runs, and in its XML form takes the primitives inside of clones for
deleted and rewrites the constraints. What works is to load the whole as a shadow CIB and commit that.
"""

from __future__ import annotations

import copy
import os
import shutil
import subprocess
import tempfile
import time
import uuid
from collections.abc import Callable, Mapping
from pathlib import Path

from lxml import etree

from quorate.cib.canonical.normalize import configuration, normalize
from quorate.cib.plan.cluster import Cluster, query
from quorate.cib.plan.errors import StalePlan
from quorate.cib.plan.merge import Version, version
from quorate.cib.safe_xml import parse_xml
from quorate.cib.scheduler.runner import PACKAGE, parse
from quorate.lib.errors import Failed, Problem, Unavailable

QUIET = 30.0
"""Seconds in which a cluster that does not answer after a load may find its voice again."""

_OLD = 103
"""cibadmin's exit code for an update that is older than what it would change."""


def refuse_changed(base: Version, now: Version, name: str) -> None:
    """Raise Problem when *now* is another cluster's, ChangedSince when it is not the configuration *base*."""
    if base.cluster and now.cluster and base.cluster != now.cluster:
        raise Problem(f"{name}: is the cluster {now.cluster!r}, and the plan was made for {base.cluster!r}")
    if (base.admin_epoch, base.epoch) != (now.admin_epoch, now.epoch):
        old, new = f"{base.admin_epoch}.{base.epoch}", f"{now.admin_epoch}.{now.epoch}"
        raise StalePlan(f"{name}: the configuration changed since the plan was made (epoch {old}, now {new})")
    if base.digest != now.digest:
        raise StalePlan(f"{name}: the configuration is not the one that the plan was made for, though its epoch is")


class _Refused(Exception):
    """The load did not go well, by what the command said; what came of it is another question."""


def load(
    cluster: Cluster,
    held: etree._Element,
    section: str,
    schema: str,
    how: str,
    sleep: Callable[[float], None] = time.sleep,
) -> None:
    """Make *section* (a ``<configuration>``) the configuration of *cluster*, which must still be that of *held*.

    *how* is one of :data:`WAYS`. With ``cibadmin`` nothing can come in between: the cluster itself refuses the change
    unless its epoch is *held*'s. With ``crm`` that is looked at just before. Raises ChangedSince, Failed (which says
    whether anything was changed), Unavailable.
    """
    target = copy.deepcopy(held)
    fresh = parse_xml(section)
    target.replace(configuration(target), fresh)
    if schema:
        target.set("validate-with", schema)
    try:
        WAYS[how](cluster, held, target)
    except _Refused as refusal:
        # A command that got no answer in time may have done its work.
        now = _asked_again(cluster, str(refusal), sleep)
        if normalize(now) == normalize(target):
            return
        if normalize(now) == normalize(held):
            raise Failed(f"{cluster.name}: nothing was changed: {refusal}") from None
        raise Failed(f"{cluster.name}: the configuration is neither the former nor the new one: {refusal}") from None


def _asked_again(cluster: Cluster, refusal: str, sleep: Callable[[float], None]) -> etree._Element:
    for _ in range(int(QUIET)):
        try:
            return parse(query(cluster))
        except Problem:
            sleep(1.0)
    raise Failed(f"{cluster.name}: {refusal}; and the cluster does not say whether the configuration was changed")


def _cibadmin(cluster: Cluster, held: etree._Element, target: etree._Element) -> None:
    ran = cluster.run(["cibadmin", "--patch", "--sync-call", "--xml-pipe"], stdin=patch(held, target))
    if ran.rc == _OLD or "older than existing" in ran.words or "update diff failed" in ran.words:
        raise StalePlan(f"{cluster.name}: the configuration changed at the last moment; nothing was loaded")
    if ran.rc != 0:
        raise _Refused(f"cibadmin refuses the configuration: {ran.words}")


def patch(held: etree._Element, target: etree._Element) -> str:
    """What turns *held* into *target*, as ``cibadmin --patch`` takes it, for exactly the epoch of *held*.

    Its counter of updates is left open: the state of the cluster may move on, its configuration may not.
    """
    program = shutil.which("crm_diff")
    if program is None:
        raise Unavailable(f"crm_diff is not installed; install it with: apt-get install {PACKAGE}")
    old, new = (_without_status(root) for root in (held, target))
    new.set("epoch", str(int(held.get("epoch", "0")) + 1))
    new.set("num_updates", "0")
    with tempfile.TemporaryDirectory(prefix="quorate-plan-") as folder:
        files = [Path(folder, "old.xml"), Path(folder, "new.xml")]
        for file, root in zip(files, (old, new), strict=True):
            file.write_bytes(etree.tostring(root))
        environment = {"PATH": os.environ.get("PATH", os.defpath), "LC_ALL": "C", "HOME": folder}
        try:
            done = subprocess.run(
                [program, f"--original={files[0]}", f"--new={files[1]}"],
                capture_output=True,
                text=True,
                check=False,
                timeout=120,
                env=environment,
            )
        except subprocess.TimeoutExpired:
            raise Failed("crm_diff gave no answer within 120 s") from None
    try:
        root = parse_xml(done.stdout)
    except etree.XMLSyntaxError:
        raise Failed(
            f"crm_diff makes no patch: {' '.join(done.stderr.split()) or f'exit code {done.returncode}'}"
        ) from None
    source = root.find("version/source")
    if root.get("format") != "2" or source is None:
        raise Failed("crm_diff makes a patch of the old form only: the CIB has no crm_feature_set of 3.0.9 or later")
    source.attrib.pop("num_updates", None)
    root.attrib.pop("digest", None)
    return etree.tostring(root, encoding="unicode")


def _without_status(root: etree._Element) -> etree._Element:
    result = copy.deepcopy(root)
    for status in result.findall("status"):
        result.remove(status)
    return result


def _crm(cluster: Cluster, held: etree._Element, target: etree._Element) -> None:
    base = version(held)
    wanted, has = target.get("validate-with"), held.get("validate-with")
    if wanted != has:
        raise Problem(
            f"{cluster.name}: the configuration needs the schema {wanted}, the cluster has {has}: "
            f"say `crm configure schema {wanted}` first, or load with cibadmin"
        )
    name = f"quorate-{uuid.uuid4().hex[:12]}"
    file = f"/run/{name}.xml"
    empty = _without_status(target)
    etree.SubElement(empty, "status")
    _told(cluster, ["sh", "-c", 'umask 077; cat > "$1"', "sh", file], etree.tostring(empty, encoding="unicode"))
    try:
        # The shadow CIB inherits the mode of nothing: crmsh opens a new file.
        _told(cluster, ["sh", "-c", 'umask 077; exec crm -F cib import "$1" "$2"', "sh", file, name])
        refuse_changed(base, version(parse(query(cluster))), cluster.name)
        _told(cluster, ["crm", "-F", "cib", "commit", name])
    finally:
        cluster.run(["crm_shadow", "--delete", name, "--force", "--batch"])
        cluster.run(["rm", "-f", file])


def _told(cluster: Cluster, argv: list[str], stdin: str = "") -> None:
    ran = cluster.run(argv, timeout=60, stdin=stdin)
    if ran.rc != 0:
        words = " ".join(argv[argv.index("crm") :]) if "crm" in argv else "the loading"
        raise _Refused(f"`{words}` failed: {ran.words}")


WAYS: Mapping[str, Callable[[Cluster, etree._Element, etree._Element], None]] = {"crm": _crm, "cibadmin": _cibadmin}
"""How a configuration can be loaded."""
