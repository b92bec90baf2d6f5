"""A plan: what is to be loaded, into what, and what will come of it; and the file that it is kept in."""

from __future__ import annotations

import json
import os
import stat
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from lxml import etree

from quorate.cib.canonical.normalize import configuration, normalize
from quorate.cib.files import write_atomically
from quorate.cib.plan.diff import Change, differences, leftovers
from quorate.cib.plan.history_workarounds import probe_records_recur, resources_with_probe_records, without
from quorate.cib.plan.merge import Version, merged, version
from quorate.cib.plan.predict import Effect, Instance, Prediction, predict
from quorate.cib.plan.reloading import Reloadable, annotated, declared
from quorate.cib.plan.risk import Risk, risks
from quorate.cib.secret import Redactor
from quorate.lib.errors import Problem

FORMAT = 1
"""The version of the file's form."""


@dataclass(frozen=True)
class Plan:
    """*base* is the configuration that it was made for; *configuration* the whole section as it shall be (XML), and
    *schema* what it is to be validated with."""

    base: Version
    configuration: str
    schema: str
    changes: tuple[Change, ...]
    prediction: Prediction
    risks: tuple[Risk, ...]

    def as_json(self, *, whole: bool = False) -> dict[str, Any]:
        """For programs; *whole* with the configuration itself, as the file has it."""
        told: dict[str, Any] = {
            "format": FORMAT,
            "base": asdict(self.base),
            "changes": [change.as_json() for change in self.changes],
            "prediction": self.prediction.as_json(),
            "risks": [asdict(risk) for risk in self.risks],
        }
        return {**told, "schema": self.schema, "configuration": self.configuration} if whole else told


def make_plan(held: etree._Element, new: etree._Element, reloadable: Reloadable = declared, now: str = "") -> Plan:
    """The plan to load the configuration of *new* into the cluster whose CIB is *held*. Neither is changed.

    *reloadable* tells which parameters an agent can reload. Raises what the scheduler raises.
    """
    target = merged(held, new)
    before, after = normalize(held), normalize(target)
    changes = leftovers(annotated(differences(before, after), before, after, reloadable), "old")
    # As `apply` does it.
    prediction = Redactor([held, target]).redact(predict(without(held), without(target), now))
    return Plan(
        base=version(held),
        configuration=etree.tostring(configuration(target), encoding="unicode", with_tail=False),
        schema=target.get("validate-with", ""),
        changes=changes,
        prediction=prediction,
        risks=risks(
            changes, prediction, before, after, resources_with_probe_records(held), lasting=probe_records_recur(held)
        ),
    )


def save(plan: Plan, file: str) -> None:
    """Write *plan* to *file*, for its owner's eyes only: the configuration may hold what is nobody else's business."""
    text = json.dumps(plan.as_json(whole=True), indent=1) + "\n"
    path = Path(file)
    if not path.exists():
        # It gets its mode before its content.
        try:
            os.close(os.open(path, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600))
        except OSError as error:
            raise Problem(f"{file}: cannot be written: {error.strerror or error}") from None
    elif path.is_file() and stat.S_IMODE(path.stat().st_mode) != 0o600:
        try:
            path.chmod(0o600)
        except OSError as error:
            raise Problem(f"{file}: its mode cannot be made 0600: {error.strerror or error}") from None
    write_atomically(path, text)


def load(file: str) -> Plan:
    """The plan in *file*. Raises Problem when it is none."""
    try:
        told = json.loads(Path(file).read_text(encoding="utf-8"))
    except OSError as error:
        raise Problem(f"{file}: cannot be read: {error.strerror or error}") from None
    except ValueError:
        raise Problem(f"{file}: is not a plan: not JSON") from None
    if not isinstance(told, dict) or "format" not in told or "configuration" not in told:
        raise Problem(f"{file}: is not a plan of `quorate cib plan --save`")
    if told["format"] != FORMAT:
        raise Problem(
            f"{file}: is a plan of the form {told['format']!r}, and this version reads {FORMAT}: make it anew"
        )
    try:
        return _plan(told)
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        raise Problem(f"{file}: is no whole plan ({type(error).__name__}: {error}): make it anew") from None


def _plan(told: Mapping[str, Any]) -> Plan:
    predicted = told["prediction"]
    base = told["base"]
    normalize(told["configuration"])
    return Plan(
        base=Version(**{**base, "nodes": tuple(base["nodes"])}),
        configuration=told["configuration"],
        schema=told["schema"],
        changes=tuple(_change(each) for each in told["changes"]),
        prediction=Prediction(
            effects=tuple(Effect(**each) for each in predicted["effects"]),
            before=tuple(Instance(**each) for each in predicted["before"]),
            after=tuple(Instance(**each) for each in predicted["after"]),
            fenced=tuple(predicted["fenced"]),
            reruns=tuple(predicted["reruns"]),
            guessed=tuple(predicted["guessed"]),
            words=predicted["words"],
        ),
        risks=tuple(Risk(**each) for each in told["risks"]),
    )


def _change(told: Mapping[str, Any]) -> Change:
    given = {name: value for name, value in told.items() if name != "place"}
    return Change(**{**given, "details": tuple(told["details"])})
