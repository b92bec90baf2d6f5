"""Canonical forms of a CIB configuration, for semantic (``normalize``) and literal (``exact``) comparison."""
