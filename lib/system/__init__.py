"""Access to the local host: files, processes, sockets, firewall rules and Pacemaker node attributes."""
