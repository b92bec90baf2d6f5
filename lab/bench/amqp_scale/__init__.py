"""A swarm of simulated hypervisors: thousands of connections to the lab's brokers from one process."""
