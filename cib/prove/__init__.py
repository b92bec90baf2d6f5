"""Check a CIB's availability invariants by simulating faults with Pacemaker's scheduler.

``engine`` enumerates the fault ``cases``, reduced by node ``symmetry``. ``simulator`` injects and heals each one,
starting from the ``baseline``. ``check`` finds invariant violations, with ``disruption`` and ``ordering``.
``counterexamples`` and ``explain`` minimise and explain them.
"""
