"""Tools that generate, check, compare and apply a Pacemaker configuration (CIB).

:mod:`.sources.document` loads a CIB from any supported source.
"""
