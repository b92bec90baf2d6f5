"""The framework and the general checks of ``quorate doctor``. :mod:`.checks` lists all checks."""
