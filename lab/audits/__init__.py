"""Audits of the cluster's internal state after a run. Each audit is a pure function of the collected evidence."""
