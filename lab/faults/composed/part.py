"""One part of a composed fault: an effect with its severity, its rhythm and its nodes."""

from __future__ import annotations

from dataclasses import dataclass

from quorate.lab.faults.composed.effect import Effect
from quorate.lab.faults.composed.machine import EVERYTHING
from quorate.lab.faults.selection import ONE_RANDOM_NODE, NodeSelection


@dataclass(frozen=True)
class Rhythm:
    """When an effect is present. All values are in seconds.

    Attributes:
        length: The length of one pulse, or 0 if the effect lasts until the fault is healed.
        period: The time from the start of one pulse to the start of the next, or 0 for a single pulse.
        delay: The time from the start of the fault to the start of the effect.
    """

    length: float = 0.0
    period: float = 0.0
    delay: float = 0.0

    @property
    def suffix(self) -> str:
        """The rhythm as it appears in a fault's name."""
        return self._text("-{:g}s", "-every-{:g}s", "-after-{:g}s")

    @property
    def description(self) -> str:
        """The rhythm as it appears in a fault's description."""
        return self._text(" for {:g} s", " in every {:g} s", " after {:g} s")

    def _text(self, *templates: str) -> str:
        values = (self.length, self.period, self.delay)
        return "".join(template.format(value) for template, value in zip(templates, values, strict=True) if value)


LASTING = Rhythm()


@dataclass(frozen=True)
class FaultPart:
    """*effect* on the nodes *which*. *severity* is in the unit of the effect's scale, or 0 if it has none."""

    effect: Effect
    severity: float = 0.0
    rhythm: Rhythm = LASTING
    which: NodeSelection = ONE_RANDOM_NODE

    @property
    def name(self) -> str:
        """The part's name, without its nodes."""
        scale = self.effect.scale
        # The name omits a packet loss of 100 %.
        is_total = scale is None or self.severity == scale.default == scale.highest
        severity = "" if scale is None or is_total else f"-{self.severity:.10g}{scale.unit}"
        return f"{self.effect.name}{severity}{self.rhythm.suffix}"

    @property
    def clause(self) -> str:
        """A clause that says what happens, and when."""
        return self.effect.clause.format(severity=self.severity) + self.rhythm.description

    def hides(self, other: FaultPart) -> bool:
        """Return whether this part and *other* could not both be confirmed on one node."""
        for first, second in ((self, other), (other, self)):
            if EVERYTHING in first.effect.occupies and not first.rhythm.length:
                return True
            if first.effect.occupies & second.effect.occupies:
                return True
        return False
