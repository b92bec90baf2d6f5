"""The replication of the queues: its policies, its check and its repair."""
