"""Control a running Pacemaker and Corosync, and judge the health of their services."""
