"""Bring machines to the state that a topology describes. This is ``quorate deploy``, ``restart`` and ``rotate``.

All three take the same steps: lock, identify, plan, confirm, apply to one node, check, continue. :mod:`.change` has the
steps that they share, and :mod:`.deployment`, :mod:`.rotate` and :mod:`.restart` have one command each.

Invariants:
    Every step can be repeated, and what remains to be done is recorded on the nodes before it begins.
    An OpenStack service is added to the CIB only after its schema and its Keystone user exist.
    Unless an outage was allowed, an instance is stopped only while its peers are ready.
    Every temporary measure ends by itself: the lock, a drained server, and the constraint that stops a service.
"""
