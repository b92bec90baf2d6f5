"""The code that runs only on the operator's workstation, and reaches the nodes over ssh."""
