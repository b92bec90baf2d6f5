"""Unit tests for ``quorate.lib.system``."""
