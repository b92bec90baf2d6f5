"""The ``quorate cib`` commands."""
