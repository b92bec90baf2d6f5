"""The sentinel: a per-node daemon that reports service failures to Pacemaker without waiting for the next monitor."""
