"""Subscribers: redis-py's own, and one that goes on at the next node. Both have a name, which they say again when they reconnect."""
import time

import redis

from harness import ReplyError
from .clients import Library

END = "end"


def listen(stop, client, role, subject, since, received):
    """Calls `since()` at each confirmed subscription and `received(id)` for each message, until `END` comes or nothing more after `stop`."""
    messages = library(client, role, subject) if isinstance(client, Library) else small(client, role, subject)
    patience = None
    for message in messages:
        if message == END:
            return
        if message is True:
            since()
        elif message:
            received(message)
        if stop.is_set():
            patience = patience or time.monotonic() + 8
            if time.monotonic() > patience:
                return


def library(client, role, subject):
    """Yields texts, True for a confirmed subscription, and None when there was nothing."""
    with client.redis.pubsub() as subscription:
        subscribed = False
        while True:
            try:
                if not subscribed:
                    (subscription.subscribe if role == "SUBSCRIBE" else subscription.psubscribe)(subject)
                    subscribed = True
                message = subscription.get_message(timeout=0.5)
            except (redis.ConnectionError, redis.TimeoutError, redis.exceptions.ClusterDownError) as error:
                # redis-py subscribes again when it reconnects, but not after a node without a leader has refused that.
                subscribed &= not isinstance(error, redis.exceptions.ClusterDownError)
                time.sleep(0.1)
                yield None
                continue
            if message is None:
                yield None
            elif message["type"] in ("subscribe", "psubscribe"):
                yield True
            else:
                yield message["data"]


def small(client, role, subject):
    client.leave()
    client.go_home()
    while True:
        try:
            wire, asked = client.connected(), None
            wire.socket.sendall(b"")
            reply = wire.ask(role, subject)
            yield True
            while True:
                if wire.has_input(0.5):
                    reply = wire.read()
                    if reply[0] == "pong":
                        asked = None
                    else:
                        yield reply[-1]
                    continue
                yield None
                if asked and time.monotonic() - asked > 3:
                    raise TimeoutError("the node does not answer")
                if not asked:
                    asked = time.monotonic()
                    wire.socket.sendall(b"*1\r\n$4\r\nPING\r\n")
        except (OSError, ReplyError) as error:
            if isinstance(error, ReplyError) and not str(error).startswith("CLUSTERDOWN"):
                raise
            client.leave()
            time.sleep(0.02)
            yield None
        except GeneratorExit:
            client.leave()
            raise
