"""What runs only on the operator's workstation, and reaches the nodes over ssh. None of it is installed on them."""
