"""What the sentinel observes: processes, checks, links, the membership and its peers. Nothing here changes them."""
