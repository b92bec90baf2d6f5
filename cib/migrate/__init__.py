"""Import an existing cluster as a topology, and switch its running resources to other agents."""
