"""Unit tests for ``quorate.lib.ocf``."""
