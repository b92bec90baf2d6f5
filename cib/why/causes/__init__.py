"""Cause finders. Each takes a situation, a resource and a node name, and yields the causes that it recognises.

An empty node name means "any node". :mod:`quorate.cib.why.causes.registry` lists the finders in reporting order.
"""
