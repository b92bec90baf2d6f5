"""Operator tools for RabbitMQ and NDB schemas. Agents never import them."""
