"""Agents that keep a network or PCI setting in place on a hypervisor (docs/guides/compute.md)."""
