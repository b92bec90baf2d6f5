"""RabbitMQ seen from outside: what a cluster holds, and what may be done to it. Not needed on a node."""
