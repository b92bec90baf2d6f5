"""Create, provision, configure and inspect the lab's Pacemaker cluster."""
