"""Benchmarks that run on a live lab: one module for each ``quorate lab bench`` command."""
