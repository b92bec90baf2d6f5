"""The sentinel's rules, from observations to decisions. There is no I/O in this package."""
