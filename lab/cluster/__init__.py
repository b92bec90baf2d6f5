"""A cluster under test, with its secrets, its health and its power switches."""
