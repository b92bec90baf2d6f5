"""Topology files: a short YAML description of a cluster, from which its CIB is generated.

:mod:`.reader` validates a file against :mod:`.keys` and returns a :class:`.model.Topology`, using one module per
top-level key. :mod:`.build` converts that to the CIB model of :mod:`quorate.cib.generate`. Invalid input raises
:class:`quorate.lib.errors.Problem` with the file, line and key.
"""
