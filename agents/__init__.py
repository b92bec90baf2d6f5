"""The OCF resource agents. :mod:`quorate.agents.registry` lists them."""
