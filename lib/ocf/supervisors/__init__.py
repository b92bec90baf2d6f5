"""The two ways to run a service's processes: through a systemd unit, or directly."""
