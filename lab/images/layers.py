"""Build the node image as a chain of layers, each tagged with a hash of its inputs and its parent.

A layer whose tag exists is not rebuilt. The agents change most often, so they are in the last layer.
"""

from __future__ import annotations

import io
import itertools
import tarfile
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import docker
import docker.errors

from quorate.admin.installer import contents, deb
from quorate.admin.installer.tree import Files, digest, read_tree
from quorate.admin.workstation.progress import Progress
from quorate.lab import paths
from quorate.lab.images import apt
from quorate.lab.images.base import make_base
from quorate.lab.images.buildlog import BuildLog
from quorate.lib.errors import Failed, Problem

IMAGE_LABEL = "quorate.image"
"""Label of every Quorate image; its value is the layer's name."""

RELEASE_LABEL = "quorate.release"
LAYERS = ("base", "services", "system", "config", "node")
"""Layer names in build order. Each is built from ``dockerfiles/<layer>/Dockerfile`` on top of the previous one."""

PROFILE_LAYERS = {"default": (), "cloud": ("cloud",), "full": ("cloud", "overlay")}
"""The layers that each lab profile inserts after ``system``."""

_STOCK_LAYERS = LAYERS[: LAYERS.index("system") + 1]
_MINIMAL_LAYERS = ("base", "system")
_HYPERVISOR_LAYERS = (*_MINIMAL_LAYERS, "hypervisor")
_POWER_LAYERS = ("base", "power")
_COMPUTE_LAYERS = (*_STOCK_LAYERS, "compute", "node")
_KHEPRI_RELEASE = 13
_PACKAGES_SCRIPT = "admin/workstation/deploy/scripts/packages.sh"

TITLES = {
    "base": "package sources",
    "services": "Pacemaker, the back ends and OpenStack",
    "system": "systemd",
    "cloud": "nova, placement, glance and neutron",
    "overlay": "cinder, heat and ceilometer",
    "clients": "Tempest and Chromium",
    "compute": "Open vSwitch and QEMU",
    "hypervisor": "nova-compute and the Open vSwitch agent",
    "power": "BMCs and PDUs",
    "khepri": "RabbitMQ from Debian's testing suite",
    "config": "configuration",
    "node": "agents",
}

_MINUTES = {"base": 1, "services": 3, "cloud": 2, "overlay": 2}
"""Roughly how long the slow layers take to build on two cores."""

_PRUNE_AGE = timedelta(hours=12)
"""An outdated image is kept this long, because another checkout or a running test may still need it."""

PACKAGE_FILE = "/var/cache/quorate-agents.deb"
"""Where the node image keeps the package that it installed."""


@dataclass(frozen=True)
class Layer:
    """An image in the chain: its tag, its parent's tag, and a function that returns its build context."""

    name: str
    tag: str
    parent: str
    context: Callable[[], Files]


def plan(release: int, sources: apt.Sources, *, khepri: bool = False, profile: str = "default") -> tuple[Layer, ...]:
    """Compute the layers of *profile* for Debian *release*. Builds nothing.

    *khepri* adds the RabbitMQ of Debian's testing suite, which raises Problem on Debian 12.
    """
    if khepri and release < _KHEPRI_RELEASE:
        raise Problem(f"a topology with the feature flag khepri_db needs --release {_KHEPRI_RELEASE}")
    names = [*_STOCK_LAYERS, *PROFILE_LAYERS[profile]]
    if khepri:
        names.append("khepri")
    names.append("config")
    return _chain((*names, "node"), release, sources)


def current_tags(release: int, sources: apt.Sources) -> set[str]:
    """Return the tags of all up-to-date layers, for every profile and broker, whether they are built or not."""
    variants = itertools.product(PROFILE_LAYERS, {False, release >= _KHEPRI_RELEASE})
    chains = [plan(release, sources, khepri=khepri, profile=profile) for profile, khepri in variants]
    chains.append(_chain((*_STOCK_LAYERS, "clients"), release, sources))
    chains += [_chain(names, release, sources) for names in (_COMPUTE_LAYERS, _HYPERVISOR_LAYERS, _POWER_LAYERS)]
    return {root_tag(release, sources), *(layer.tag for chain in chains for layer in chain)}


def _chain(names: Iterable[str], release: int, sources: apt.Sources) -> tuple[Layer, ...]:
    parent = root_tag(release, sources)
    layers = []
    for name in names:
        inputs = _inputs(name, sources)
        tag = f"quorate/{name}-{release}:{digest(inputs, parent)}"
        layers.append(Layer(name, tag, parent, _context(name, inputs)))
        parent = tag
    return tuple(layers)


def root_tag(release: int, sources: apt.Sources) -> str:
    """Return the tag of the minimal Debian image that the chain starts from."""
    return f"quorate/root-{release}:" + digest({}, f"{sources.suite}\0{sources.archive}")


def ensure(
    client: docker.DockerClient,
    release: int = paths.DEFAULT_RELEASE,
    progress: Progress | None = None,
    *,
    khepri: bool = False,
    profile: str = "default",
) -> str:
    """Build the missing layers, prune outdated ones, and return the tag of the node image.

    Raises Failed with the end of the build log if a layer cannot be built.
    """
    sources = apt.machine_sources(release)
    layers = plan(release, sources, khepri=khepri, profile=profile)
    return _ensure_chain(client, layers, release, sources, progress or Progress())


def ensure_clients(client: docker.DockerClient, release: int = paths.DEFAULT_RELEASE) -> str:
    """Like :func:`ensure`, for the image with the ``openstack`` command, Tempest and Chromium."""
    sources = apt.machine_sources(release)
    return _ensure_chain(client, _chain((*_STOCK_LAYERS, "clients"), release, sources), release, sources, Progress())


def ensure_compute(client: docker.DockerClient, release: int = paths.DEFAULT_RELEASE) -> str:
    """Like :func:`ensure`, for a hypervisor with the agents, Open vSwitch, Pacemaker Remote, QEMU and a kernel."""
    sources = apt.machine_sources(release)
    return _ensure_chain(client, _chain(_COMPUTE_LAYERS, release, sources), release, sources, Progress())


def ensure_hypervisor(client: docker.DockerClient, release: int = paths.DEFAULT_RELEASE) -> str:
    """Like :func:`ensure`, for a server without Quorate that has Debian's nova-compute and Open vSwitch agent."""
    sources = apt.machine_sources(release)
    return _ensure_chain(client, _chain(_HYPERVISOR_LAYERS, release, sources), release, sources, Progress())


def ensure_power(client: docker.DockerClient, progress: Progress | None = None) -> str:
    """Like :func:`ensure`, for a simulated BMC or PDU. The image does not depend on the nodes' release."""
    release = paths.DEFAULT_RELEASE
    sources = apt.machine_sources(release)
    return _ensure_chain(client, _chain(_POWER_LAYERS, release, sources), release, sources, progress or Progress())


def ensure_stock(
    client: docker.DockerClient,
    release: int = paths.DEFAULT_RELEASE,
    progress: Progress | None = None,
    *,
    minimal: bool = False,
) -> str:
    """Like :func:`ensure`, for a server without Quorate. Unless *minimal*, it has the services' packages."""
    sources = apt.machine_sources(release)
    names = _MINIMAL_LAYERS if minimal else _STOCK_LAYERS
    return _ensure_chain(client, _chain(names, release, sources), release, sources, progress or Progress())


def ensure_base(client: docker.DockerClient, release: int) -> str:
    """Like :func:`ensure`, for minimal Debian with this machine's package sources."""
    sources = apt.machine_sources(release)
    return _ensure_chain(client, _chain(["base"], release, sources), release, sources, Progress())


def _ensure_chain(
    client: docker.DockerClient, layers: tuple[Layer, ...], release: int, sources: apt.Sources, progress: Progress
) -> str:
    if _exists(client, layers[-1].tag):
        return layers[-1].tag
    first = max((i + 1 for i, layer in enumerate(layers) if _exists(client, layer.tag)), default=0)
    if minutes := sum(_MINUTES.get(layer.name, 0) for layer in layers[first:]):
        progress.note(f"Building images, which takes about {minutes} min once. The output is in {paths.logs()}/")
    if not first:
        root = layers[0].parent
        if not _exists(client, root):
            make_base(client, sources, root, {IMAGE_LABEL: "root", RELEASE_LABEL: str(release)}, progress)
    for layer in layers[first:]:
        with progress.step(f"image: {TITLES[layer.name]}"):
            _build(client, layer, release, progress)
    prune(client, release, keep=current_tags(release, sources), min_age=_PRUNE_AGE)
    return layers[-1].tag


def layer_below_code(release: int, *, khepri: bool = False, profile: str = "default") -> str:
    """Return the tag of the layer below the agents. If it changes, the containers must be recreated."""
    return plan(release, apt.machine_sources(release), khepri=khepri, profile=profile)[-2].tag


def prune(
    client: docker.DockerClient, release: int | None = None, keep: Iterable[str] = (), min_age: timedelta = timedelta()
) -> int:
    """Remove unused Quorate images of *release* (default: all), and return their number.

    The tags in *keep*, and images that are younger than *min_age*, are not removed.
    """
    kept = set(keep)
    newest = datetime.now(UTC) - min_age
    labels = [IMAGE_LABEL] + ([f"{RELEASE_LABEL}={release}"] if release is not None else [])
    removed = 0
    for _ in TITLES:  # a parent can be removed once its children are gone
        before = removed
        for image in client.images.list(filters={"label": labels}):
            if kept.isdisjoint(image.tags) and datetime.fromisoformat(image.attrs["Created"]) <= newest:
                try:
                    client.images.remove(image.id or "", force=len(image.tags) > 1)
                    removed += 1
                except docker.errors.APIError:
                    continue  # in use by a container, or the parent of an image that is kept
        if removed == before:
            break
    return removed


def _exists(client: docker.DockerClient, tag: str) -> bool:
    try:
        client.images.get(tag)
    except docker.errors.ImageNotFound:
        return False
    return True


def _build(client: docker.DockerClient, layer: Layer, release: int, progress: Progress) -> None:
    log = BuildLog(paths.logs() / f"image-{layer.name}-{release}.log")
    stream: Iterator[dict[str, Any]] = client.api.build(
        fileobj=_tar(layer.context()),
        custom_context=True,
        tag=layer.tag,
        buildargs={"BASE": layer.parent},
        labels={IMAGE_LABEL: layer.name, RELEASE_LABEL: str(release)},
        network_mode="host",
        rm=True,
        forcerm=True,
        decode=True,
        timeout=1800,
    )
    with log:
        try:
            for event in stream:
                if error := event.get("error"):
                    raise Failed(f"building the image layer {layer.name!r} failed: {str(error).strip()}\n{log.tail()}")
                log.write(str(event.get("stream") or event.get("status") or ""))
                if output := log.progress_line():
                    progress.detail(output)
        except docker.errors.DockerException as error:
            raise Failed(f"building the image layer {layer.name!r} failed: {error}\n{log.tail()}") from error


def _inputs(name: str, sources: apt.Sources) -> Files:
    """Return the files that determine the contents, and therefore the tag, of layer *name*."""
    files = read_tree(paths.IMAGE / name)
    if name == "base":
        files |= _base_files(sources)
    if name == "services":
        files["packages.sh"] = ((contents.SOURCE / _PACKAGES_SCRIPT).read_bytes(), 0o755)
    if name == "node":
        files |= deb.sources()
    return files


def _context(name: str, inputs: Files) -> Callable[[], Files]:
    def context() -> Files:
        if name != "node":
            return inputs
        _, package = deb.build(inputs)
        return {"Dockerfile": inputs["Dockerfile"], Path(PACKAGE_FILE).name: (package, 0o644)}

    return context


def _base_files(sources: apt.Sources) -> Files:
    files: Files = {
        "files/etc/apt/sources.list.d/lab.sources": (sources.deb822.encode(), 0o644),
        "files/etc/apt/apt.conf.d/90lab": (
            sources.conf.encode()
            + b'APT::Install-Recommends "false";\nAPT::Install-Suggests "false";\nAcquire::Languages "none";\n',
            0o644,
        ),
        "files/etc/dpkg/dpkg.cfg.d/90lab": (
            b"force-unsafe-io\nforce-confdef\nforce-confold\npath-exclude=/usr/share/doc/*\n"
            b"path-exclude=/usr/share/man/*\npath-exclude=/usr/share/locale/*\n",
            0o644,
        ),
        "files/usr/sbin/policy-rc.d": (b"#!/bin/sh\nexit 101\n", 0o755),
    }
    if sources.needs_ca_bundle and apt.CA_BUNDLE.exists():
        files[f"files{apt.CA_BUNDLE}"] = (apt.CA_BUNDLE.read_bytes(), 0o644)
    return files


def _tar(files: Files) -> io.BytesIO:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for path in sorted(files):
            content, mode = files[path]
            entry = tarfile.TarInfo(path)
            entry.size = len(content)
            entry.mode = mode
            archive.addfile(entry, io.BytesIO(content))
    packed.seek(0)
    return packed
