"""Check a CIB's availability invariants by simulating faults with Pacemaker's scheduler.

``engine`` enumerates the fault ``cases``, reduced by node ``symmetry``. ``simulator`` injects and heals each one,
``check`` finds invariant violations, and ``counterexamples`` and ``explain`` minimise and explain them.
"""
