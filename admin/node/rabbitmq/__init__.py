"""The operator's tool that removes a RabbitMQ member. The agent does not use this package."""
