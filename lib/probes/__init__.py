"""Minimal TCP, HTTP, AMQP, MySQL and TLS clients for health checks."""
