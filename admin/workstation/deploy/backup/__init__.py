"""The archive of ``quorate backup``, and how each kind of database is copied and restored."""
