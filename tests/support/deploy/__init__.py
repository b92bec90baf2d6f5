"""A simulated cluster, on which ``quorate deploy``, ``rotate`` and ``restart`` run offline."""
