"""Unit tests for ``quorate.lib.sentinel``."""
