"""Find how a cluster differs from its topology, and refuse what cannot be deployed. Begin with :mod:`.cluster`."""
