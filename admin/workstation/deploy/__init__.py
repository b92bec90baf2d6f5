"""Bring machines to the state that a topology describes. This is ``quorate deploy``, ``restart`` and ``rotate``.

A command opens a :mod:`.session`, which locks and identifies the cluster. Its planner in :mod:`.changes` returns a list
of :mod:`.steps`. The operator confirms that list, and the :mod:`.executor` runs it.

Layers, each of which imports only from those below it:
    :mod:`.changes`: The steps of each kind of change.
    :mod:`.compare`, :mod:`.executor`, :mod:`.verification`: Find what differs, run the steps, and check the result.
    :mod:`.backup`: The archive, and how each kind of database is copied and restored.
    :mod:`.context`: The result of the comparison.
    :mod:`.target`: The files and the CIB that the topology asks for.
    :mod:`.session`: One locked and identified cluster.
    :mod:`.services`: Accounts, schemas and endpoints.
    :mod:`.cluster`, :mod:`.ndb`, :mod:`.site`: Pacemaker and Corosync, MySQL Cluster, and the site directory.
    :mod:`.differences`: The types that say what a cluster lacks.
    :mod:`.cib`, :mod:`.nodes`: CIB objects, and single machines.
    :mod:`.projects`, :mod:`.revision`, :mod:`.shell`, :mod:`.steps`: Shared tables, types and scripts.

Invariants:
    Every step can be repeated. Pending work that the next run could not observe is first recorded on the nodes.
    An OpenStack service is added to the CIB only after its schema and its Keystone user exist.
    Unless an outage was allowed, an instance is stopped only while its peers are ready.
    Every temporary measure ends by itself: the lock, a drained server, and the constraint that stops a service.
    Only the constraints of a restore never expire, because no service may see partly restored data.
"""
