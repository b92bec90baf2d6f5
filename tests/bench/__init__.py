"""Benchmarks that run on a live lab: one module for each command of ``make bench``."""
