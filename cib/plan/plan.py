"""Create a plan (target configuration, changes, predicted actions, risks), and save and load it as JSON."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from typing import Any

import msgspec
from lxml import etree

from quorate.cib.canonical.normalize import configuration, normalize
from quorate.cib.formats.files import write_atomically
from quorate.cib.formats.input_formats import read_bytes
from quorate.cib.formats.secret import Redactor
from quorate.cib.plan.diff import Change, Side, annotate_leftovers, differences
from quorate.cib.plan.history_workarounds import (
    probe_records_recur,
    resources_with_probe_records,
    without_probe_records,
)
from quorate.cib.plan.merge import Version, merge_configuration, version
from quorate.cib.plan.predict import Prediction, predict
from quorate.cib.plan.reloading import Reloadable, annotate_reloadable, builtin_reloadable_parameters
from quorate.cib.plan.risk import Risk, outage_risks, risks
from quorate.lib.errors import Problem

FORMAT = 2
"""The version of the plan file format."""


@dataclass(frozen=True)
class CibPlan:
    """A configuration change and its predicted consequences.

    *base* is the version that the plan applies to, *configuration* the complete target ``<configuration>`` as XML, and
    *schema* the target's ``validate-with``.
    """

    base: Version
    configuration: str
    schema: str
    changes: tuple[Change, ...]
    prediction: Prediction
    risks: tuple[Risk, ...]

    def as_json(self, *, include_configuration: bool = False) -> dict[str, Any]:
        """Return JSON-compatible data. *include_configuration* adds the unredacted target, as needed in a plan file."""
        data: dict[str, Any] = {
            "format": FORMAT,
            "base": asdict(self.base),
            "changes": [change.as_json() for change in self.changes],
            "prediction": self.prediction.as_json(),
            "risks": [asdict(risk) for risk in self.risks],
        }
        return {**data, "schema": self.schema, "configuration": self.configuration} if include_configuration else data


def make_plan(
    current: etree._Element, new: etree._Element, reloadable: Reloadable = builtin_reloadable_parameters, now: str = ""
) -> CibPlan:
    """Plan loading the configuration of *new* into the cluster whose CIB is *current*. Neither is modified.

    See :func:`~quorate.cib.plan.predict.predict` for *now* and for the errors raised.
    """
    target = merge_configuration(current, new)
    before = normalize(current)
    after = normalize(target)
    changes = annotate_leftovers(annotate_reloadable(differences(before, after), before, after, reloadable), Side.OLD)
    # `apply` deletes the probe records before loading, so predict without them.
    prediction = Redactor([current, target]).redact(
        predict(without_probe_records(current), without_probe_records(target), now)
    )
    return CibPlan(
        base=version(current),
        configuration=etree.tostring(configuration(target), encoding="unicode", with_tail=False),
        schema=target.get("validate-with", ""),
        changes=changes,
        prediction=prediction,
        risks=risks(
            changes,
            prediction,
            before,
            after,
            resources_with_probe_records(current),
            records_recur=probe_records_recur(current),
        ),
    )


def outages(current: etree._Element, updated: etree._Element, now: str = "") -> dict[str, Risk]:
    """Return the primitives, by id, whose active instances would all stop, restart or move at once.

    This runs crm_simulate, unless nothing changes or nothing has run yet. Fencing devices are left out. Unlike
    :func:`make_plan`, it assumes a plain load, which keeps the probe records that turn a reload into a restart.

    Args:
        current: The cluster's CIB, with its status section.
        updated: The CIB to load. Only its configuration is used.
        now: As for :func:`~quorate.cib.plan.predict.predict`, whose errors this raises.
    """
    target = merge_configuration(current, updated)
    before = normalize(current)
    after = normalize(target)
    if before == after or current.find("status//lrm_rsc_op") is None:
        return {}
    devices = set(current.xpath("configuration/resources//primitive[@class='stonith']/@id"))
    by_resource = outage_risks(predict(current, target, now), after)
    return {resource: risk for resource, risk in by_resource.items() if resource not in devices}


def save(plan: CibPlan, file: str) -> None:
    """Write *plan* to *file* with mode 0600, because it can contain secrets. Raises Problem on failure."""
    text = json.dumps(plan.as_json(include_configuration=True), indent=1) + "\n"
    write_atomically(file, text, private=True)


def load(file: str) -> CibPlan:
    """Read a plan from *file*. Raises Problem if it is unreadable or invalid."""
    content = read_bytes(file)
    try:
        data = json.loads(content)
    except (ValueError, RecursionError):
        raise Problem(f"{file}: is not a plan (not JSON); create one with `quorate cib plan --save`") from None
    if not isinstance(data, dict) or "format" not in data or "configuration" not in data:
        raise Problem(f"{file}: is not a plan; create one with `quorate cib plan --save`")
    if data["format"] != FORMAT:
        raise Problem(
            f"{file}: unsupported plan format {data['format']!r} (expected {FORMAT}); run `quorate cib plan` again"
        )
    try:
        plan = msgspec.convert(data, CibPlan)
    except msgspec.ValidationError as error:
        raise Problem(f"{file}: invalid plan ({error}); run `quorate cib plan` again") from None
    normalize(plan.configuration)  # Raises Problem if the XML is invalid.
    return plan
