"""Let Horizon offer only what the services in the user's catalog can serve. Quorate installs this file.

Horizon hides most panels of a missing service by itself. These are the exceptions in Zed and 2025.1. The panels stay
registered, so links to them still resolve, and the compressed static files stay valid. See
https://docs.openstack.org/horizon/latest/configuration/customizing.html#horizon-customization-module-overrides.
"""

# mypy: disable-error-code="import-not-found, no-untyped-def, no-untyped-call"
import horizon
from django.urls import reverse
from openstack_dashboard import views
from openstack_dashboard.api import base, neutron

SERVICES = {
    "project/instances": ("image", "network"),
    "admin/instances": ("image", "network"),
    "admin/hypervisors": ("placement",),
    "admin/defaults": ("compute",),
}
"""The types of service that a panel calls without declaring them."""

NEUTRON_EXTENSIONS = {"routers": "router", "floating_ips": "router", "security_groups": "security-group"}
"""The extension that a panel calls without checking for it, in any dashboard."""

_list_extensions = neutron.list_extensions


def list_extensions(request):
    """Return no extensions without Neutron. Horizon's function raises an error, which fails the first page."""
    return _list_extensions(request) if base.is_service_enabled(request, "network") else ()


def user_home(user):
    """Return the URL of the page after the login. Horizon's default needs Nova."""
    if user.has_perm("openstack.services.compute"):
        return views.get_user_home(user)
    return reverse("horizon:identity:projects:index")


def require_extension(panel, extension):
    """Offer *panel* only if Neutron has *extension*."""
    original = panel.allowed

    def allowed(context):
        try:
            is_supported = neutron.is_extension_supported(context["request"], extension)
        except Exception:
            # Every page has the menu, and must load while Neutron is down. The panel itself reports the error.
            is_supported = True
        return is_supported and original(context)

    panel.allowed = allowed


neutron.list_extensions = list_extensions
for dashboard in horizon.get_dashboards():
    for panel in dashboard.get_panels():
        for service in SERVICES.get(f"{dashboard.slug}/{panel.slug}", ()):
            panel.permissions = (*getattr(panel, "permissions", ()), f"openstack.services.{service}")
        if panel.slug in NEUTRON_EXTENSIONS:
            require_extension(panel, NEUTRON_EXTENSIONS[panel.slug])
