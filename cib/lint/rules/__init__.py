"""The lint rules for a CIB, grouped and ordered as in the reference documentation.

A rule belongs here if it predicts an outage or a loss of data that ``crm_verify`` does not report.
"""

from __future__ import annotations

from quorate.cib.lint.rule import LintRule
from quorate.cib.lint.rules import (
    addresses,
    clones,
    cluster,
    constraints,
    crm_verify,
    dependencies,
    fence_parameters,
    fencing,
    ndb,
    operations,
    resources,
    secrets,
    values,
)

THEMES: tuple[tuple[str, tuple[LintRule, ...]], ...] = (
    ("Pacemaker's own checks", crm_verify.RULES),
    ("Fencing", (*fencing.RULES, *fence_parameters.RULES)),
    ("Quorum and cluster-wide settings", cluster.RULES),
    ("Clones", clones.RULES),
    ("Operations", operations.RULES),
    ("Resources and their parameters", resources.RULES),
    ("Floating addresses", addresses.RULES),
    ("MySQL Cluster", ndb.RULES),
    ("Constraints", constraints.RULES),
    ("Dependencies on clones", dependencies.RULES),
    ("Secrets", secrets.RULES),
    ("Names and values", values.RULES),
)
RULES: tuple[LintRule, ...] = tuple(rule for _, rules in THEMES for rule in rules)
BY_ID = {rule.id: rule for rule in RULES}
