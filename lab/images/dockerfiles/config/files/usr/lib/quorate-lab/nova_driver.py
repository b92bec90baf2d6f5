"""Nova's fake driver, with a console that listens where the section ``[vnc]`` says, as libvirt's consoles do.

The fake driver itself gives every console the same made-up host.
"""

import subprocess
from typing import Any

from nova.conf import CONF
from nova.console.type import ConsoleVNC
from nova.virt.fake import FakeDriver

PORT = 5900


class Driver(FakeDriver):  # type: ignore[misc]
    """All servers share one console, which sends the first line of VNC's handshake and then waits."""

    def init_host(self, host: str) -> None:
        """Also start the console. After a restart of nova-compute, the earlier socat keeps the port."""
        super().init_host(host)
        listen = f"TCP-LISTEN:{PORT},bind={CONF.vnc.server_listen},reuseaddr,fork"
        subprocess.Popen(["socat", listen, "SYSTEM:echo RFB 003.008; cat >/dev/null"])

    def get_vnc_console(self, _context: Any, _instance: Any) -> Any:
        """Return where nova-novncproxy connects."""
        return ConsoleVNC(host=CONF.vnc.server_proxyclient_address, port=PORT)
