"""Unit tests for ``quorate.lib.probes``."""
