"""Send casts during a fault, and count those that a broker confirmed but did not deliver."""

from __future__ import annotations

import asyncio
import random
import secrets
from collections.abc import Sequence
from dataclasses import dataclass

from tests.bench.amqp_scale.oslo import Exchange, encode
from tests.bench.amqp_scale.service import Context, Link

_CAST_INTERVAL = 2.0
"""Seconds between the casts of one publisher."""


@dataclass(frozen=True)
class Deliveries:
    """How many deliveries were *confirmed*, and how many of these were *lost*. A fanout has one for each hypervisor."""

    confirmed: int = 0
    lost: int = 0

    def __str__(self) -> str:
        return f"{self.lost} of {self.confirmed}"


class Casts:
    """Each of *publishers* casts to random hypervisors until :meth:`stop`, or else sends one *fanout* to all."""

    def __init__(self, context: Context, publishers: Sequence[Link], *, fanout: bool) -> None:
        self._context = context
        self._stopped = False
        self._confirmed: dict[str, set[int]] = {}
        for link in publishers:
            context.spawn(self._send_to_all(link) if fanout else self._send_to_one(link))

    def stop(self) -> None:
        """Send no more, and ignore later confirmations."""
        self._stopped = True

    def deliveries(self) -> Deliveries:
        """Count the deliveries so far. A message that is still in its queue counts as lost."""
        received = self._context.events.casts
        lost = sum(len(recipients - received[token]) for token, recipients in self._confirmed.items())
        return Deliveries(sum(map(len, self._confirmed.values())), lost)

    async def _send_to_one(self, link: Link) -> None:
        while not self._stopped:
            number = random.randrange(self._context.settings.hypervisors)
            await self._send(link, self._context.oslo.exchange, f"compute.hv{number}", {number})
            await asyncio.sleep(_CAST_INTERVAL)

    async def _send_to_all(self, link: Link) -> None:
        recipients = set(range(self._context.settings.hypervisors))
        await self._send(link, self._context.oslo.fanout_exchange("compute"), "", recipients)

    async def _send(self, link: Link, exchange: Exchange, key: str, recipients: set[int]) -> None:
        token = secrets.token_hex(8)
        confirmed = await link.publish(exchange, key, encode({"method": "announce", "args": {"token": token}}))
        if confirmed and not self._stopped:
            self._confirmed[token] = recipients
