"""Shared libraries. Except for ``admin``, they run on cluster nodes and need only the standard library."""
