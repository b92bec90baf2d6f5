"""Cause a fault on a lab node from the host, and end the fault even if the requesting program is killed.

No process inside the node could end such a fault. A frozen file system even outlives its container, and its writers
ignore SIGKILL, so Docker could neither kill nor remove the node. A guard process on the host therefore holds each
fault. The package needs root and a local Docker engine. It imports little, because each pulse of a fault starts a
guard.
"""
