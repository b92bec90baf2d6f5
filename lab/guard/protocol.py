"""What a guard tells its requester: one line of output, and its exit code."""

HELD = "held"
NO_EFFECT = 3
"""The exit code if the fault has ended, and the kernel never showed an effect of the fault."""
REMAINS = 4
"""The exit code if the kernel still shows the fault after the undo."""
