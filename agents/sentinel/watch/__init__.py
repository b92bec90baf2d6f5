"""The watch on the local processes, which reports their failures to Pacemaker between monitors."""
