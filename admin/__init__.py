"""What a person runs against a cluster: :mod:`.node` on its nodes, and :mod:`.workstation` elsewhere.

:mod:`.commands` and :mod:`.installer` are the node package's entry points. An upgrade calls them by these names.
"""
