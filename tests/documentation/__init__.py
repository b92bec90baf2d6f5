"""Generate the reference pages, and check the documentation against the code."""
