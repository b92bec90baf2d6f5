"""Unit tests for ``quorate.admin``."""
