"""Parameters, node state and recovery logic that several agents share."""
