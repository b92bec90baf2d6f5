"""Agents for the stateless OpenStack services."""
