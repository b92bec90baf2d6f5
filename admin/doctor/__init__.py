"""The framework and the general checks of ``quorate doctor``. :mod:`quorate.agents.doctor.checks` lists all checks."""
