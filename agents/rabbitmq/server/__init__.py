"""Access to the local broker: its settings, its data directory, its CLI tools and its Erlang VM."""
