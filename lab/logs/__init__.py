"""Read, parse and collect the logs of lab nodes."""
