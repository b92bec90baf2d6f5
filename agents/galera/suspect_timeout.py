"""How long Galera's members wait for one that has gone silent. All writes stand still for as long.

A member that was killed closes its connections, and the others wait for its next sign of life all the same: 5 s as
Galera comes (``evs.suspect_timeout``), in which nothing can be committed anywhere, and up to one more until the next
round of messages about who is left (``evs.join_retrans_period``). These settings can be changed while a server runs,
and leave all others as its configuration has them.

A server that joins has Galera's own settings until it is up, and gives a sign of life only every second: with a
silence of 1 s all members took each other for dead now and then, and nobody served for seconds. The same came of a
pause of the whole machine that was a little shorter; after 1.5 s and more Galera notices that it was away itself, and
judges nobody.
"""

from __future__ import annotations

from quorate.lib.ocf.declare import Parameter

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.params import Params

SILENCE = Parameter(
    "suspect_timeout",
    "time",
    "2s",
    shortdesc="Patience with a silent member",
    minimum=0,
    maximum=60,
    longdesc="How long the members wait for one that gives no sign of life; nothing can be committed meanwhile. One "
    "that was only slow is taken in again by itself. 0 leaves what the server's own configuration says "
    "(evs.suspect_timeout, 5 s by default), from the next start on.",
    reloadable=True,
)

GALERAS_OWN = 5.0
# Signs of life that fit into the silence: with 2 s, one of them fits in beside a pause of 1.5 s.
SIGNS = 5
# The shortest interval between two that Galera takes (s).
SHORTEST = 0.1
# What the members need after it, until they have agreed on who is left (s).
AGREED = 1.5


def statements(params: Params) -> tuple[str, ...]:
    """The ways to tell a running server, in SQL, of which it knows one; none when it shall keep its own settings.

    MariaDB 11.8 has a variable for each setting, and refuses to change them together.
    """
    silence = params.seconds(SILENCE.name)
    if not silence:
        return ()
    sign = max(silence / SIGNS, SHORTEST)
    settings = {"evs.keepalive_period": sign, "evs.join_retrans_period": sign, "evs.suspect_timeout": silence}
    together = ";".join(f"{name}=PT{seconds:.3f}S" for name, seconds in settings.items())
    each = [f"GLOBAL wsrep_provider_{name.replace('.', '_')}={seconds:.3f}" for name, seconds in settings.items()]
    return f"SET GLOBAL wsrep_provider_options='{together}'", f"SET {', '.join(each)}"


def until_given_up(params: Params) -> float:
    """Seconds after which the members have surely gone on without one that left without a word."""
    return (params.seconds(SILENCE.name) or GALERAS_OWN) + AGREED
