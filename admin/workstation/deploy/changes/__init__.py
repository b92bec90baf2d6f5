"""One module for each kind of change, with its steps in their order. Making a step changes nothing.

:mod:`.deploy`, :mod:`.rotate` and :mod:`.restart` are the planners of the three commands, and combine the others.
"""
