"""Wait until Nova has mapped this hypervisor to a cell. Before that, a server that is scheduled here goes to ERROR.

hypervisors.yaml runs this as the user nova, with the seconds to wait. It uses nova-compute's login for Placement.
"""

import sys
import time
from pathlib import Path
from socket import gethostname

from keystoneauth1 import exceptions, loading
from oslo_config import cfg


def main(seconds: float) -> None:
    conf = cfg.ConfigOpts()
    conf.register_opt(cfg.StrOpt("host", default=gethostname()))
    loading.register_auth_conf_options(conf, "placement")
    loading.register_session_conf_options(conf, "placement")
    files = [path for path in ("/etc/nova/nova.conf", "/etc/nova/nova-compute.conf") if Path(path).exists()]
    conf([*(f"--config-file={path}" for path in files), "--config-dir=/etc/nova/nova.conf.d"])
    login = loading.load_auth_from_conf_options(conf, "placement")
    session = loading.load_session_from_conf_options(conf, "placement", auth=login)
    deadline = time.monotonic() + seconds
    while True:
        try:
            # This returns 404 for a host without a mapping. Unlike os-hypervisors, it takes the service's host name.
            session.get(f"/os-hosts/{conf.host}", endpoint_filter={"service_type": "compute", "interface": "internal"})
            return
        except exceptions.ClientException as error:
            if time.monotonic() > deadline:
                sys.exit(f"Nova does not report the hypervisor {conf.host}: {error}. See /var/log/nova there")
        time.sleep(3)


if __name__ == "__main__":
    main(float(sys.argv[1]))
