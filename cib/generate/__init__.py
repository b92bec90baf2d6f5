"""The model of a generated CIB, and its output as XML or as a pcs script. See :mod:`quorate.cib.crmsh` for crmsh."""
