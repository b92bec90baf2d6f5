"""Faults that are composed of an action, an object, a severity, a rhythm and a role.

An *effect* is an action on an object. :mod:`.vocabulary` lists them, and has one module for each kind of object.
A *part* adds the severity, the rhythm and the role, and a :class:`~.fault.ComposedFault` has one or more parts.
:mod:`.names` reads a fault from its name, and :mod:`.draw` draws faults from a seed.
Prior art: Jepsen's ``nemesis.combined``.
"""
