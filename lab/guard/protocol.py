"""What a guard tells its requester: one line of output, and its exit code."""

HELD = "held"
NO_EFFECT = 3
"""The fault has ended, and the kernel never showed an effect of it."""
REMAINS = 4
"""The kernel still shows the fault after its undo."""
