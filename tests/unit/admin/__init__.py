"""Unit tests for ``quorate.lib.admin``."""
