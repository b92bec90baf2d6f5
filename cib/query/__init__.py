"""The CIB query layer: effective properties, resources, constraints and status, as Pacemaker interprets them.

Start with :func:`quorate.cib.query.cluster.read_cib`. Other packages must not look up nvpairs themselves, because
precedence, ``id-ref``, templates and defaults all affect the result.
"""
