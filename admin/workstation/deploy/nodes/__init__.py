"""Examine and change single machines: their packages, markers and locks."""
