"""What the tools know about a cluster's software: Pacemaker's options, the resource agents, and quorum."""
