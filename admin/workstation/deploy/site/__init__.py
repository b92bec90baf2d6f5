"""The site directory on the workstation, and the rules that tie it to one cluster."""
