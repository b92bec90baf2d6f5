"""Unit tests for ``quorate.lib``."""
