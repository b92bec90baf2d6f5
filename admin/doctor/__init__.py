"""The framework and the general checks of ``quorate doctor``. :mod:`quorate.admin.doctor.checks` lists all checks."""
