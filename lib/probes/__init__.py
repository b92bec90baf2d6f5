"""Health checks over TCP, HTTP, AMQP, MySQL and TLS, each within a deadline."""
