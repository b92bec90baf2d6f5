"""Tests of the installed agents and their OCF metadata."""
