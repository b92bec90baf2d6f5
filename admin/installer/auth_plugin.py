"""The keystoneauth plugin ``quorate_password``, which the node package installs as the module ``quorate_auth``.

keystonemiddleware logs in at ``auth_url``, but validates tokens at the internal endpoint in Keystone's catalog. It has
no option to change that. The endpoint is one floating address, so the APIs on all nodes would wait while it moves.
See https://docs.openstack.org/keystoneauth/latest/authentication-plugins.html#creating-authentication-plugins.

keystonemiddleware also authenticates what it reads from memcached, but only after the client library has unpickled
any value whose flags ask for that. The middleware stores no pickles, but has no option to refuse them. So this plugin
refuses pickles.
"""

from __future__ import annotations

import pickle
import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Any, NoReturn

from keystoneauth1 import identity
from keystoneauth1.loading._plugins.identity import generic


class Password(identity.Password):
    """Like ``password``, but uses ``auth_url`` as Keystone's internal endpoint if it names version 3 of the API."""

    def get_endpoint(
        self, session: Any, service_type: str | None = None, interface: Any = None, *args: Any, **kwargs: Any
    ) -> str | None:
        url = str(self.auth_url).rstrip("/")
        if (service_type, interface) == ("identity", "internal") and url.endswith("/v3"):
            return url
        return super().get_endpoint(session, service_type, interface, *args, **kwargs)


class PasswordLoader(generic.Password):
    """The loader of ``quorate_password``, which has the same options as keystoneauth's plugin ``password``."""

    @property
    def plugin_class(self) -> type[Password]:
        return Password

    def load_from_options(self, **options: Any) -> Any:
        _protect_token_cache()
        return super().load_from_options(**options)


def _refuse_pickle(*_: object, **__: object) -> NoReturn:
    raise pickle.UnpicklingError("the token cache has no pickled values")


def _without_pickles(reserve: Callable[[Any], AbstractContextManager[Any]]) -> Callable[[Any], Any]:
    @contextmanager
    def reserve_safely(pool: Any) -> Iterator[Any]:
        with reserve(pool) as client:
            # The memcached client treats this error as a cache miss.
            client.unpickler = _refuse_pickle
            yield client

    return reserve_safely


def _protect_token_cache() -> None:
    """Make keystonemiddleware's token cache refuse pickles.

    The middleware imports its cache module before it loads this plugin's login. The service's other caches are not
    affected.
    """
    if cache := sys.modules.get("keystonemiddleware.auth_token._cache"):
        for pool in (cache._CachePool, cache._MemcacheClientPool):
            pool.reserve = _without_pickles(pool.reserve)
