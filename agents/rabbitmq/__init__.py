"""The ``ocf:quorate:rabbitmq`` resource agent.

``agent`` declares the resource and delegates to ``start``, ``stop``, ``monitor`` and ``deep_monitor``. ``election``
decides how a node boots, ``state`` owns the marker files and node attributes, and ``broker`` is the RabbitMQ client.

A *node* or *peer* is identified by its Pacemaker name (``n1``), a *broker* by its Erlang node name (``rabbit@n1``).
"""
