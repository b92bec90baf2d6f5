"""Code that the nodes and the workstation share."""
