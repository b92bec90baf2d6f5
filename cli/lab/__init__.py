"""The ``quorate lab`` commands."""
