"""Reach the nodes of a cluster, and read what Pacemaker reports."""
