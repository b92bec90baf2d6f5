"""Tools that generate, check, compare and apply a Pacemaker configuration (CIB).

The top-level modules are shared by the subpackages. :mod:`.document` loads a CIB from any supported source.
"""
