"""Operator tools for RabbitMQ: plan a migration to quorum queues, and remove a member. Not used by the agent."""
