"""What the clients do: each element, message and transfer has an id of its own, and what became of it can be told at the end.

A workload has putters, which make something once in a while, and takers, which wait for it. `rest` is what the store still has when all have stopped:
for each id who holds it, the store or the taker that was given it.
"""
import re, time

from .clients import Conflict, Refused, Unknown


class Workload:
    takers = ["take"]

    def __init__(self, round):
        self.key = f"{round}:{type(self).__name__.lower()}"

    def prepare(self, ask):
        """Before the clients begin."""

    def waiting(self, ask):
        """How many elements wait for a taker."""
        return 0


class Counter(Workload):
    """Each client increments a key of its own; the reply tells how often it happened."""
    name, judged, commands, takers = "INCR", "counter", ["INCR"], []

    def put(self, client, id):
        return client.call("INCR", f"{self.key}:{client.name}")

    def rest(self, ask, names):
        return {name: int(ask("GET", f"{self.key}:{name}") or 0) for name in names}


class Queue(Workload):
    """LPUSH, and BLPOP on the other side: what was popped is only with the client."""
    name, judged, commands = "LPUSH, BLPOP", "elements", ["LPUSH", "BLPOP"]

    def put(self, client, id):
        return client.call("LPUSH", self.key, id)

    def take(self, client, taken, seen):
        reply = client.call("BLPOP", self.key, 1)
        if reply:
            taken(reply[1])

    def waiting(self, ask):
        return ask("LLEN", self.key)

    def rest(self, ask, names):
        return [(id, "store") for id in ask("LRANGE", self.key, 0, -1)]


class Worker(Workload):
    """BLMOVE into a list of the worker's own, from which it removes what is done; after a broken connection it looks there first."""
    name, judged, commands = "BLMOVE", "elements", ["LPUSH", "BLMOVE"]

    def own(self, name):
        """In the queue's slot, because KV.ONCE refuses a blocking command across shards."""
        return f"{{{self.key}}}:{name}"

    def put(self, client, id):
        return client.call("LPUSH", self.key, id)

    def take(self, client, taken, seen):
        id = client.call("BLMOVE", self.key, self.own(client.name), "RIGHT", "LEFT", 1)
        repeated = client.sends > 1
        if id:
            taken(id)
            client.call("LREM", self.own(client.name), 1, id)
        if repeated:
            self.recover(client, taken, seen)

    def recover(self, client, taken, seen):
        for id in client.call("LRANGE", self.own(client.name), 0, -1):
            if id not in seen:
                taken(id, 0)
            client.call("LREM", self.own(client.name), 1, id)

    def waiting(self, ask):
        return ask("LLEN", self.key)

    def rest(self, ask, names):
        held = [(id, name) for name in names for id in ask("LRANGE", self.own(name), 0, -1)]
        return held + [(id, "store") for id in ask("LRANGE", self.key, 0, -1)]


class Priority(Workload):
    """ZADD and BZPOPMIN."""
    name, judged, commands = "BZPOPMIN", "elements", ["ZADD", "BZPOPMIN"]

    def put(self, client, id):
        return client.call("ZADD", self.key, len(id), id)

    def take(self, client, taken, seen):
        reply = client.call("BZPOPMIN", self.key, 1)
        if reply:
            taken(reply[1])

    def waiting(self, ask):
        return ask("ZCARD", self.key)

    def rest(self, ask, names):
        return [(id, "store") for id in ask("ZRANGE", self.key, 0, -1)]


class Stream(Workload):
    """XADD and a group of consumers; after a broken connection a consumer asks for what it was given and has not confirmed."""
    name, judged, commands = "XREADGROUP", "elements", ["XADD", "XREADGROUP"]

    def prepare(self, ask):
        ask("XGROUP", "CREATE", self.key, "group", "0", "MKSTREAM")

    def put(self, client, id):
        return client.call("XADD", self.key, "*", "id", id)

    def read(self, client, taken, seen, words, position):
        found = list(entries(client.call("XREADGROUP", "GROUP", "group", client.name, *words, "STREAMS", self.key, position)))
        for entry, id in found:
            if position == ">" or id not in seen:
                taken(id, 1 if position == ">" else 0)
        return [entry for entry, _ in found]

    def take(self, client, taken, seen):
        read = self.read(client, taken, seen, ("COUNT", 10, "BLOCK", 1000), ">")
        repeated = client.sends > 1
        if read:
            client.call("XACK", self.key, "group", *read)
        if repeated:
            self.recover(client, taken, seen)

    def recover(self, client, taken, seen):
        while read := self.read(client, taken, seen, ("COUNT", 100), "0"):
            client.call("XACK", self.key, "group", *read)

    def group(self, ask):
        row = ask("XINFO", "GROUPS", self.key)[0]
        return dict(zip(row[::2], row[1::2]))

    def waiting(self, ask):
        return len(ask("XRANGE", self.key, "(" + self.group(ask)["last-delivered-id"], "+"))

    def rest(self, ask, names):
        held = []
        for entry, name, _, _ in ask("XPENDING", self.key, "group", "-", "+", 1_000_000):
            held += [(id, name) for _, id in entries(ask("XRANGE", self.key, entry, entry))]
        return held + [(id, "store") for _, id in entries(ask("XRANGE", self.key, "(" + self.group(ask)["last-delivered-id"], "+"))]


def entries(reply):
    """(entry id, our id) of everything in a reply with stream entries, in whichever form the library gives it."""
    if isinstance(reply, dict):
        reply = list(reply.items())
    if not isinstance(reply, (list, tuple)):
        return
    if len(reply) == 2 and isinstance(reply[0], str) and re.fullmatch(r"\d+-\d+", reply[0]):
        fields = reply[1]
        yield reply[0], fields["id"] if isinstance(fields, dict) else fields[fields.index("id") + 1]
        return
    for item in reply:
        yield from entries(item)


class Messages(Workload):
    """PUBLISH; on each host there are subscribers of the channel and of a pattern."""
    name, judged, commands = "PUBLISH", "messages", ["PUBLISH", "SUBSCRIBE", "PSUBSCRIBE"]
    takers = ["SUBSCRIBE", "PSUBSCRIBE"]

    def put(self, client, id):
        return client.call("PUBLISH", self.key, id)

    def subject(self, role):
        return self.key if role == "SUBSCRIBE" else self.key[:-1] + "?"

    def rest(self, ask, names):
        return []


class Transfers(Workload):
    """MULTI and EXEC move money between accounts and enter it in a ledger, every second one behind WATCH and tried again when somebody was faster."""
    name, judged, commands, takers = "MULTI, EXEC", "transfers", ["MULTI", "EXEC", "WATCH"], []
    accounts, deposit = 20, 1_000_000

    def account(self, number):
        return f"{self.key}:{number}"

    def prepare(self, ask):
        for number in range(self.accounts):
            ask("SET", self.account(number), self.deposit)

    def put(self, client, id):
        number = int(id.rsplit("-", 1)[1])
        source, target, amount = number % self.accounts, (number * 7 + 1 + number // self.accounts) % self.accounts, number % 100 + 1
        if source == target:
            target = (target + 1) % self.accounts
        entry = f"{id}:{source}:{target}:{amount}"

        def commands(balance):
            return [
                ("DECRBY", self.account(source), amount), ("INCRBY", self.account(target), amount), ("HINCRBY", f"{self.key}:ledger", entry, 1)]
        if number % 2:
            return client.transaction(commands)
        seen = []

        def watched(balance):
            seen.append(int(balance))
            return commands(balance)
        while True:
            try:
                reply = client.transaction(watched, [self.account(source)], ("GET", self.account(source)))
                break
            except Conflict:
                pass
        # Another balance is what WATCH is there to prevent. Who sent again under a number may have the first one's reply.
        return reply if reply[0] in [balance - amount for balance in seen] else f"the balance was {seen[-1]}, and {reply[0]} after {amount} less"

    def rest(self, ask, names):
        ledger = ask("HGETALL", f"{self.key}:ledger")
        balances = [int(ask("GET", self.account(number))) for number in range(self.accounts)]
        return {"ledger": dict(zip(ledger[::2], map(int, ledger[1::2]))), "balances": balances, "deposit": self.deposit}


ALL = [Counter, Queue, Worker, Priority, Stream, Messages, Transfers]


def take_until(stop, workload, client, taken, seen):
    """A taker's life."""
    doubt = False
    while not stop.is_set():
        try:
            if doubt and hasattr(workload, "recover"):
                workload.recover(client, taken, seen)
            doubt = False
            workload.take(client, taken, seen)
        except (Refused, Unknown):
            doubt = True
            time.sleep(0.02)
    for _ in range(20):
        try:
            if hasattr(workload, "recover"):
                workload.recover(client, taken, seen)
            return
        except (Refused, Unknown):
            time.sleep(0.1)
