"""The shapes that a timeline chart consists of. ``templates/timeline.html`` renders them as SVG."""

from __future__ import annotations

from typing import NamedTuple


class SvgShape(NamedTuple):
    """One SVG element. *style* holds its CSS classes. *text* and *tooltip* are plain, unescaped text."""

    tag: str
    style: str
    attributes: dict[str, str]
    text: str = ""
    tooltip: str = ""


def text(style: str, content: str, x: float, y: float) -> SvgShape:
    return SvgShape("text", style, {"x": num(x), "y": num(y)}, content)


def path(style: str, data: str, tooltip: str = "", **attributes: str) -> SvgShape:
    return SvgShape("path", style, {"d": data, **attributes}, tooltip=tooltip)


def rect(style: str, *, x: float, y: float, width: float, height: float, tooltip: str = "") -> SvgShape:
    return SvgShape(
        "rect", style, {"x": num(x), "y": num(y), "width": num(width), "height": num(height)}, tooltip=tooltip
    )


def bar(x: float, y: float, width: float, height: float) -> str:
    """Return a rectangle as SVG path data. Many rectangles share one element, which keeps a page small."""
    return f"M{num(x)} {num(y)}h{num(width)}v{num(height)}h-{num(width)}z"


def num(value: float) -> str:
    """Format a coordinate with at most one decimal."""
    return f"{value:z.1f}".removesuffix(".0")
