"""Checkers: each verifies one invariant using only the recorded history."""
