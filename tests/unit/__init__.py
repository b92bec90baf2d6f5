"""Tests that need no lab, in the same layout as the source."""
