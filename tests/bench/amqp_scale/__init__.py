"""AMQP scale test: one process simulates the RPC traffic of thousands of hypervisors on the lab's brokers."""
