"""What a person runs against a cluster. Most of it is also installed on the nodes (see ``commands``)."""
