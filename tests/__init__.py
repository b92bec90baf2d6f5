"""Unit, conformance and lab tests."""
