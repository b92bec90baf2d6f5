"""Keystone, nova-api and Horizon with Debian's configuration in a sandbox."""

from __future__ import annotations

from quorate.lib.rc import SUCCESS
from tests.support.lab.sandbox import AGENT_LOG, Sandbox

CA = "/etc/ssl/test/ca.pem"
CERTIFICATE_NAME = "api.cloud.test"

# Only what a container needs: fewer workers, no AppArmor, and the keys that the image has removed.
SETUP = f"""
sed -i -e '/^apparmor-profile/d' -e 's/,apparmor//' -e 's/^processes = .*/processes = 1/' \\
  -e 's/^threads = .*/threads = 1/' /etc/keystone/keystone-uwsgi.ini /etc/nova/nova-api-uwsgi.ini
install -d -o keystone -m 0700 /etc/keystone/fernet-keys
openssl rand -base64 32 | tr +/ -_ | tr -d '\\n' > /etc/keystone/fernet-keys/0
a2enmod ssl
rm -f /usr/sbin/policy-rc.d
ip address add 192.0.2.1/32 dev lo
ip address add fd00::1/128 dev lo
mkdir /etc/ssl/test; cd /etc/ssl/test
new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2'
$new -subj /CN=ca -keyout ca.key -out ca.pem
$new -subj /CN=other -keyout other.key -out other.pem
$new -subj /CN=api -CA ca.pem -CAkey ca.key -addext subjectAltName=DNS:{CERTIFICATE_NAME} -keyout api.pem -out api.crt
chmod 0644 api.pem
"""

NOVA_DATABASES = """
install -d /etc/nova/nova.conf.d
cat > /etc/nova/nova.conf.d/test.conf <<END
[DEFAULT]
enabled_apis = osapi_compute
osapi_compute_workers = 1
[api_database]
connection = sqlite:////var/lib/nova/api
END
cd /; runuser -u nova nova-manage api_db sync; runuser -u nova -- nova-manage db sync --local_cell
"""

KEYSTONE_CERTIFICATE = """
install -D -o keystone -m 0600 /etc/ssl/test/api.pem /etc/keystone/ssl/private/api.pem
install -D -m 0644 /etc/ssl/test/api.crt /etc/keystone/ssl/public/api.crt
"""

KEYSTONE_SITE = """
cat > /etc/apache2/sites-enabled/keystone.conf <<END
Listen 5000
<VirtualHost *:5000>
    WSGIDaemonProcess keystone user=keystone group=keystone processes=1 threads=1
    WSGIProcessGroup keystone
    WSGIApplicationGroup %{GLOBAL}
    WSGIScriptAlias / /usr/bin/keystone-wsgi-public
    <Directory /usr/bin>
        Require all granted
    </Directory>
</VirtualHost>
END
"""

HORIZON_DAEMON_MODE = """
cat > /etc/apache2/conf-enabled/horizon.conf <<END
<Directory /usr/share/openstack-dashboard>
    WSGIProcessGroup horizon
    WSGIApplicationGroup %{GLOBAL}
</Directory>
END
"""


class Resource:
    """Calls agent *name* with *parameters*."""

    def __init__(self, sandbox: Sandbox, name: str, **parameters: str) -> None:
        self._sandbox = sandbox
        self._name = name
        self._parameters = parameters

    def expect(self, action: str, rc: int = SUCCESS, **parameters: str) -> str:
        """Run *action*, which may be "probe", assert that it returns *rc*, and return its output."""
        given = {"check_timeout": "90", **self._parameters, **parameters}
        if action == "probe":
            action = "monitor"
            given["CRM_meta_interval"] = "0"
        timeout = 30 if action == "stop" else 180
        outcome = self._sandbox.agent(self._name, action, instance="", depth=0, timeout=timeout, **given)
        assert outcome.rc == rc, f"{self._name} {action}: {outcome}\n{self._sandbox.sh(f'tail -20 {AGENT_LOG}')}"
        return outcome.output

    def pid(self) -> str:
        """Return the recorded main process."""
        return self._sandbox.sh(f"cut -d' ' -f1 /run/quorate/{self._name}.pid")


def status(sandbox: Sandbox, url: str) -> int:
    """Return the HTTP status that an independent client gets, or 0 if there is no response."""
    return int(sandbox.run("curl", "-gks", "-m", "90", "-o", "/dev/null", "-w", "%{http_code}", url).output)
