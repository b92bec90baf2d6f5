"""Unit tests for ``quorate.lib.cluster``."""
