"""The Docker test cluster, and the fault injection and benchmarks that run on it."""
