"""Docker primitives: containers, networks, disks, command execution and the fencing gateway."""
