"""Exercise each savepoint in Nova (see docs/guides/ndb.md). Run on a lab node as the nova user.

Prints one word for each code path that works.
"""

from __future__ import annotations

from nova import config, context, exception, objects
from nova.db.main import api

config.parse_args(["savepoints"])
objects.register_all()
admin = context.RequestContext(user_id="savepoints", project_id="savepoints", is_admin=True)

flavor = objects.Flavor(
    admin, name="savepoints", flavorid="savepoints", memory_mb=1, vcpus=1, root_gb=0, ephemeral_gb=0, swap=0,
    rxtx_factor=1.0, vcpu_weight=0, disabled=False, is_public=True, extra_specs={},
)  # fmt: skip
flavor.create()
try:
    for specs in ({"old": "1"}, {"old": "2", "new": "3"}):
        flavor.extra_specs = specs
        flavor.save()
    found = objects.Flavor.get_by_flavor_id(admin, "savepoints").extra_specs
    assert found == {"old": "2", "new": "3"}, found
finally:
    flavor.destroy()
print("specs")

(cell,) = [each for each in objects.CellMappingList.get_all(admin) if each.name == "cell1"]
with context.target_cell(admin, cell) as cell_context:
    group = api.security_group_ensure_default(cell_context)
    try:
        api.security_group_create(
            cell_context, {"name": "default", "description": "", "user_id": "savepoints", "project_id": "savepoints"}
        )
    except exception.SecurityGroupExists:
        assert api.security_group_ensure_default(cell_context).id == group.id
        print("group")

    server = api.instance_create(cell_context, {"project_id": "savepoints", "user_id": "savepoints"}).uuid
    try:
        for network in ("[]", '[{"id": "new"}]'):
            api.instance_info_cache_update(cell_context, server, {"network_info": network})
        assert api.instance_info_cache_get(cell_context, server).network_info == network
        print("cache")

        for _ in range(2):
            api.instance_tag_add(cell_context, server, "kept")
        assert [tag.tag for tag in api.instance_tag_get_by_instance_uuid(cell_context, server)] == ["kept"]
        print("tag")
    finally:
        api.instance_destroy(cell_context, server)
