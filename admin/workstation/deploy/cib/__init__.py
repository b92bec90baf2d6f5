"""Derive the CIB for each stage of a deployment. :mod:`..target.cib` loads it."""
