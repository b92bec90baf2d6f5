"""Fakes and helpers shared between tests."""
