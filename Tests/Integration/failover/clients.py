"""The two kinds of clients, behind one interface.

`call` sends a command and returns its reply. `Refused`: it was certainly not executed. `Unknown`: the connection broke before the reply, so nobody can tell.
`sends` says how often the command left without protection against being executed again: 1 is what one call may do, the rest is the client's own repeating.
"""
import time

import redis
import redis.sentinel

from harness import Connection, ReplyError


class Refused(Exception):
    pass


class Conflict(Refused):
    """Somebody else changed a watched key."""


class Unknown(Exception):
    pass


# With these the server has not executed the command. redis-py has classes for some of them, and takes the word away then.
REFUSALS = ("CLUSTERDOWN", "LOADING", "READONLY", "NOREPLICAS", "MASTERDOWN", "UNBLOCKED", "MISCONF")
REFUSING = (redis.exceptions.ClusterDownError, redis.exceptions.MasterDownError, redis.exceptions.ReadOnlyError)


class Library:
    """redis-py as it is, with its own defaults: it reconnects and sends again by itself. Only the commands that leave are counted."""
    numbers = False

    def __init__(self, setup, host, name):
        if setup["sentinels"]:
            sentinel = redis.sentinel.Sentinel([tuple(address) for address in setup["sentinels"]])
            self.redis = sentinel.master_for("mymaster", decode_responses=True, client_name=name)
        else:
            address, port = setup["nodes"][host - 1]
            self.redis = redis.Redis(host=address, port=port, decode_responses=True, client_name=name)
        self.sends, self.counted = 0, b""
        client, pool = self, self.redis.connection_pool

        class Observed(pool.connection_class):
            def send_packed_command(self, command, check_health=True):
                if client.counted in (command if isinstance(command, bytes) else b"".join(command)):
                    client.sends += 1
                return super().send_packed_command(command, check_health)
        pool.connection_class = Observed

    def attempt(self, word, do):
        self.sends, self.counted = 0, b"\r\n%s\r\n" % word.encode()
        try:
            return do()
        except redis.WatchError:
            raise
        except redis.ResponseError as error:
            if self.sends > 1:
                raise Unknown(str(error)) from error
            # In a transaction other words stand before it.
            if any(word in str(error) for word in REFUSALS) or isinstance(error, REFUSING):
                raise Refused(str(error)) from error
            raise
        except (redis.ConnectionError, redis.TimeoutError) as error:
            raise (Unknown if self.sends else Refused)(str(error)) from error

    def call(self, *words):
        return self.attempt(words[0], lambda: self.redis.execute_command(*words))

    def transaction(self, commands, watched=(), read=None):
        """Carries out `commands(value)` in MULTI and EXEC, where `value` is what the command `read` answered behind WATCH."""
        def do():
            with self.redis.pipeline() as pipeline:
                value = None
                if watched:
                    pipeline.watch(*watched)
                    value = pipeline.execute_command(*read)
                    pipeline.multi()
                for words in commands(value):
                    pipeline.execute_command(*words)
                return pipeline.execute()
        try:
            return self.attempt("EXEC", do)
        except redis.WatchError as error:
            # Both for a changed key and for a connection that broke.
            if "occurred while watching" not in str(error):
                raise Conflict(str(error)) from error
            raise (Unknown if self.sends else Refused)(str(error)) from error

    def go_home(self):
        pass


# What the small client numbers, so that it may send it again; reads need no number.
CHANGING = ["INCR", "LPUSH", "LREM", "ZADD", "XADD", "XACK", "PUBLISH"]
WAITING = ["BLPOP", "BLMOVE", "BZPOPMIN", "XREADGROUP"]


class Small:
    """Goes on at the next node when a connection breaks. Where the server has KV.ONCE, it sends again, under the number that the command had."""

    def __init__(self, setup, host, name):
        self.nodes, self.home, self.name, self.once = setup["nodes"], host - 1, name, bool(setup["numbered"])
        self.numbered, self.numbers = setup["numbered"], "BLPOP" in setup["numbered"]
        self.at, self.wire, self.number, self.sends = self.home, None, 0, 0

    def go_home(self):
        if self.at != self.home:
            self.leave()
            self.at = self.home

    def leave(self):
        """The node is of no use at present: the next one."""
        if self.wire:
            self.wire.close()
        self.wire, self.at = None, (self.at + 1) % len(self.nodes)

    def connected(self):
        if not self.wire:
            self.wire = Connection(self.nodes[self.at], timeout=3)
            self.wire.ask("CLIENT", "SETNAME", self.name)
        return self.wire

    def call(self, *words):
        numbered = words[0] in self.numbered
        if numbered:
            self.number += 1
            words = ("KV.ONCE", f"{self.name}-{self.number}") + words

        def do(wire):
            self.sends = 1 if numbered else self.sends + 1
            return wire.ask(*words)
        return self.attempt(do, numbered)

    def transaction(self, commands, watched=(), read=None):
        self.number += 1
        execute = ("KV.ONCE", f"{self.name}-{self.number}", "EXEC") if self.once else ("EXEC",)

        def do(wire):
            value = None
            if watched:
                wire.ask("WATCH", *watched)
                value = wire.ask(*read)
            self.sends = 1 if self.once else self.sends + 1
            return wire.ask_all([("MULTI",), *commands(value), execute])[-1]
        reply = self.attempt(do, self.once)
        if reply is None:
            raise Conflict("a watched key has changed")
        return reply

    def attempt(self, do, numbered):
        """Calls `do`, which counts what it sends, until it has an outcome."""
        self.sends, doubt, deadline = 0, False, time.monotonic() + 30
        while True:
            before = self.sends
            try:
                return do(self.connected())
            except ReplyError as error:
                if not any(word in str(error) for word in REFUSALS):
                    raise
                # Not executed here; another node may do it.
                self.sends, problem = before, error
            except OSError as error:
                doubt, problem = doubt or self.sends > before or numbered and self.sends > 0, error
                if doubt and not numbered:
                    self.leave()
                    raise Unknown(str(error)) from error
            self.leave()
            if time.monotonic() > deadline:
                raise (Unknown if doubt else Refused)(str(problem)) from problem
            time.sleep(0.02)
