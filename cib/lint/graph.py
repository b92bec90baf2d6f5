"""Find cycles in constraint graphs, in linear time and without recursion.

:mod:`graphlib` is not sufficient: it reports only one cycle, and lint must report each independent one.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Mapping
from typing import TypeVar

T = TypeVar("T", bound=Hashable)


def cycles(edges: Mapping[T, Iterable[T]]) -> list[list[T]]:
    """Return the strongly connected components with more than one node, each in discovery order (Tarjan)."""
    index: dict[T, int] = {}
    low: dict[T, int] = {}
    stack: list[T] = []
    on_stack: set[T] = set()
    components: list[list[T]] = []
    for root in edges:
        if root in index:
            continue
        index[root] = low[root] = len(index)
        stack.append(root)
        on_stack.add(root)
        work = [(root, iter(edges.get(root, ())))]
        while work:
            node, successors = work[-1]
            for successor in successors:
                if successor not in index:
                    index[successor] = low[successor] = len(index)
                    stack.append(successor)
                    on_stack.add(successor)
                    work.append((successor, iter(edges.get(successor, ()))))
                    break
                if successor in on_stack:
                    low[node] = min(low[node], index[successor])
            else:
                work.pop()
                if work:
                    low[work[-1][0]] = min(low[work[-1][0]], low[node])
                if low[node] == index[node]:
                    component = []
                    while True:
                        successor = stack.pop()
                        on_stack.discard(successor)
                        component.append(successor)
                        if successor == node:
                            break
                    if len(component) > 1:
                        components.append(component[::-1])
    return components


def reachable(edges: Mapping[T, Iterable[T]], start: T) -> set[T]:
    """Return *start* and every node to which a path leads from it."""
    reached = {start}
    work = [start]
    while work:
        new = set(edges.get(work.pop(), ())) - reached
        reached |= new
        work.extend(new)
    return reached
