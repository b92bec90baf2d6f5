"""Unit tests for ``quorate.cli``."""
