"""The node's packet filter: one nftables table, to which each :class:`~..filtered.Filtered` agent adds its ports."""
