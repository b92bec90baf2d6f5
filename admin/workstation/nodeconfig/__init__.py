"""Render the high-availability configuration files of each node from a topology."""
