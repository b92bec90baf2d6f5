"""The checks that are steps of a deployment, because they can need a package that an earlier step installs."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from quorate.admin.workstation.deploy.compare import preflight
from quorate.admin.workstation.deploy.context import Context
from quorate.admin.workstation.deploy.differences import names_of
from quorate.admin.workstation.deploy.services import image_store
from quorate.admin.workstation.deploy.steps import Step, nothing_to_undo
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Failed


def fence_devices(context: Context) -> Iterator[Step]:
    """Check the new and changed fence devices.

    Unchanged devices are not checked, because a broken device must not prevent the replacement of its node.
    """

    def check() -> None:
        for warning in preflight.check_fencing(context.session.cluster, context.diff.new_devices):
            context.session.progress.note(warning)

    if context.diff.new_devices:
        yield Step("Check the fence devices", check, undo=nothing_to_undo)


def new_files(context: Context) -> Iterator[Step]:
    """Let the running nodes validate all their rendered files.

    The comparison could not validate the files of packages that were missing.
    """
    nodes = context.diff.running
    validate = partial(context.files.validate, before_outage=bool(context.diff.outages))
    if nodes:
        yield Step(f"Check the files for {names_of(nodes)}", lambda: call_each(validate, nodes), undo=nothing_to_undo)


def shared_image_store(context: Context) -> Iterator[Step]:
    """Refuse a new instance of Glance that does not share the image store.

    An unshared store that is already in use is not refused, because that would block repairs.
    """
    session = context.session
    diff = context.diff

    def check() -> None:
        problem = image_store.problem(session.cluster, session.site)
        if not problem:
            return
        hosts = session.site.services[image_store.SERVICE].hosts
        is_added = bool(diff.running) and image_store.SERVICE in diff.new_services
        if is_added or any(node.is_new and node.name in hosts for node in diff.nodes):
            raise Failed(f"{problem}.\n  {image_store.ADVICE}, and run this command again")
        session.progress.note(f"warning: {problem}. {image_store.ADVICE}")

    if context.cib.has_service(image_store.SERVICE):
        yield Step("Check that the nodes share Glance's image store", check, undo=nothing_to_undo)
