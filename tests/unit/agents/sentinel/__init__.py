"""Unit tests for ``quorate.agents.sentinel``."""
