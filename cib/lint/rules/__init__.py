"""All lint rules, grouped and ordered as in the reference documentation."""

from __future__ import annotations

from quorate.cib.lint.rule import Rule
from quorate.cib.lint.rules import (
    clones,
    cluster,
    constraints,
    dependencies,
    fence_parameters,
    fencing,
    ids,
    operations,
    resources,
    schema,
    secrets,
    topology,
    values,
)

THEMES: tuple[tuple[str, tuple[Rule, ...]], ...] = (
    ("Fencing", (*fencing.RULES, *fence_parameters.RULES)),
    ("Quorum and cluster-wide settings", cluster.RULES),
    ("Clones, groups and bundles", clones.RULES),
    ("Operations", operations.RULES),
    ("Resources and their parameters", resources.RULES),
    ("Constraints", constraints.RULES),
    ("Dependencies on clones", dependencies.RULES),
    ("Secrets", secrets.RULES),
    ("Ids and references", ids.RULES),
    ("Names and values", values.RULES),
    ("Schema and deprecated syntax", schema.RULES),
    ("Topology files", topology.RULES),
)
RULES: tuple[Rule, ...] = tuple(rule for _, rules in THEMES for rule in rules)
BY_ID = {rule.id: rule for rule in RULES}
