"""Agents that direct clients to the nodes where a service is usable."""
