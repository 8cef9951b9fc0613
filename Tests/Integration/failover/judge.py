"""Says what became of each operation, from what the clients noted and what the store still has. Pure: test_failover_judge.py gives it planted losses.

A *put* is [client, id, outcome, sends, begun, ended, value], a *take* [client, id, time, connection, whether it was asked for under a number], a *subscription*
[client, times of confirmation, end]. Connection 0: not given, but found in the taker's own list when it looked there after a broken connection.
Outcomes: acknowledged; refused (the server or the lack of a connection says that it was not executed); unknown; error (an answer that nobody expects).
"""
from collections import defaultdict
from dataclasses import dataclass, field


# How long before its node was killed a taker may have had what is given out again.
LAST_MOMENTS = 0.25


def host(client):
    return int(client.rsplit("@", 1)[1])


@dataclass
class Verdict:
    """`repeated`: happened more than once because the client itself sent again without a number, or subscribed again, or because its node was killed before
    it could say that the client had it. `wrong`: all else that must not be."""
    operations: int = 0
    acknowledged: int = 0
    refused: int = 0
    unknown: int = 0
    lost: int = 0
    doubled: int = 0
    doubled_surviving: int = 0
    repeated: int = 0
    wrong: int = 0
    stall_surviving: float = 0.0
    stall_affected: float = 0.0
    slowest: str = ""
    findings: list = field(default_factory=list)

    def add(self, other):
        if other.stall_surviving > self.stall_surviving:
            self.slowest = other.slowest
        for name, value in vars(other).items():
            own = getattr(self, name)
            if name == "slowest":
                continue
            setattr(self, name, max(own, value) if name.startswith("stall") else own + value)

    @property
    def failed(self):
        return bool(self.lost or self.doubled or self.wrong)


class Judge:
    def __init__(self, history, rest, affected=(), fault_at=0.0, killed=False):
        self.puts, self.takes, self.subscriptions = history["puts"], history["takes"], history["subscriptions"]
        self.rest, self.affected, self.fault_at, self.killed = rest, set(affected), fault_at, killed
        self.verdict = Verdict(operations=len(self.puts))
        for client, id, outcome, sends, begun, ended, value in self.puts:
            if outcome == "error":
                self.find("wrong", 1, f"{id} was answered {value}", [client], self.at(ended))
            else:
                setattr(self.verdict, outcome, getattr(self.verdict, outcome) + 1)

    def at(self, time):
        return "%+.3f s" % (time - self.fault_at)

    def find(self, kind, count, *words):
        """`words`: what happened, the clients that had to do with it, and what more there is to know."""
        text, clients, *more = words
        setattr(self.verdict, kind, getattr(self.verdict, kind) + count)
        if kind == "doubled" and not any(host(client) in self.affected for client in clients):
            self.verdict.doubled_surviving += count
        if kind != "repeated":
            self.verdict.findings.append(f"{kind}: {text}" + "".join(f"; {part}" for part in more))

    def story(self, put):
        client, id, outcome, sends, begun, ended, value = put
        times = "" if sends == 1 else f", sent {sends} times"
        return f"put by {client} from {self.at(begun)} to {self.at(ended)}, {outcome}{times}" + (f" ({value})" if outcome != "acknowledged" else "")

    # MARK: one way for each kind of workload

    def counter(self):
        """`rest`: the counters at the end."""
        clients = defaultdict(list)
        for put in self.puts:
            clients[put[0]].append(put)
        for client, puts in clients.items():
            # What has no known outcome may still be carried out much later, when a node wakes up.
            counted = open = 0
            for put in puts + [None]:
                outcome, sends, value = (put[2], max(1, put[3]), put[6]) if put else ("end", 1, self.rest[client])
                story = self.story(put) if put else "at the end"
                if outcome == "unknown":
                    open += sends
                if outcome not in ("acknowledged", "end"):
                    continue
                open += sends - 1
                due = counted + (1 if put else 0)
                if value < due:
                    self.find("lost", due - value, f"the counter of {client} is {value} and was to be {due} at least", [client], story)
                elif value > due + open:
                    self.find("doubled", value - due - open, f"the counter of {client} is {value} and was to be {due + open} at most", [client], story)
                open -= min(open, max(0, value - due))
                self.verdict.repeated += min(max(0, value - due), sends - 1)
                counted = value

    def elements(self):
        """`rest`: (id, holder) of what is still in the store or with a taker that has not said that it is done."""
        holders = defaultdict(list)
        excused = defaultdict(int)
        for client, id, time, connection, numbered in self.takes:
            holders[id].append((client if connection else f"{client}, in its own list,", time))
            if self.killed and host(client) in self.affected and not numbered and abs(time - self.fault_at) < LAST_MOMENTS:
                excused[id] += 1
        for id, holder in self.rest:
            if holder not in [client.split(",")[0] for client, _ in holders[id]]:
                holders[id].append((holder, None))
        self.times(holders, "given out", excused)

    def times(self, holders, verb, excused):
        """Each id: as often as its put allows."""
        for put in self.puts:
            client, id, outcome, sends = put[:4]
            had = holders.pop(id, [])
            most = max(1, sends) + excused.get(id, 0)
            clients = [client] + [name.split(",")[0] for name, _ in had if "@" in name]
            list = ", ".join(f"by {name}" + (f" at {self.at(time)}" if time else "") for name, time in had)
            if outcome == "acknowledged" and not had:
                self.find("lost", 1, f"{id} was never {verb}, and the store does not have it", clients, self.story(put))
            elif outcome == "refused" and had:
                self.find("doubled", len(had), f"{id} was refused, and {verb} all the same", clients, self.story(put), list)
            elif len(had) > most:
                self.find("doubled", len(had) - most, f"{id} was {verb} {len(had)} times", clients, self.story(put), list)
            elif len(had) > 1:
                self.find("repeated", len(had) - 1, "", clients)
        for id, had in holders.items():
            self.find("wrong", 1, f"{id} was {verb}, and nobody put it", [])

    def messages(self):
        for client, since, until in self.subscriptions:
            if not since:
                self.find("wrong", 1, f"{client} could never subscribe", [client])
                continue
            received = defaultdict(list)
            last = {}
            for name, id, time, connection, _ in self.takes:
                if name != client:
                    continue
                if " " in id:
                    self.find("wrong", 1, f"{client} was told of a gap: {id}", [client], self.at(time))
                    continue
                putter, number = id.rsplit("-", 1)
                if id not in received and int(number) < last.get((putter, connection), 0):
                    self.find("wrong", 1, f"{client} received {id} behind {putter}-{last[putter, connection]}", [client], self.at(time))
                if id not in received:
                    last[putter, connection] = int(number)
                received[id].append((connection, time))
            again = [f"subscribed at {self.at(time)}" for time in since]
            for put in self.puts:
                putter, id, outcome, sends, begun = put[:5]
                had = received.get(id, [])
                connections = [connection for connection, _ in had]
                most = max([connections.count(connection) for connection in connections], default=0)
                times = "received at " + ", ".join(self.at(time) for _, time in had)
                if outcome == "acknowledged" and begun > since[0] and not had:
                    self.find("lost", 1, f"{client} never received {id}", [client, putter], self.story(put), *again)
                elif outcome == "refused" and had:
                    self.find("doubled", 1, f"{client} received {id}, which was refused", [client, putter], self.story(put), times)
                elif most > max(1, sends) or len(set(connections)) > 1 and host(client) not in self.affected:
                    self.find("doubled", len(had) - 1, f"{client} received {id} {len(had)} times", [client, putter], self.story(put), times, *again)
                elif len(had) > 1:
                    self.find("repeated", len(had) - 1, "", [client])

    def transfers(self):
        """`rest`: the ledger (how often each transfer was entered) and the balances."""
        holders, balances = {}, [self.rest["deposit"]] * len(self.rest["balances"])
        for entry, count in self.rest["ledger"].items():
            id, source, target, amount = entry.rsplit(":", 3)
            holders[id] = [("the ledger", None)] * count
            balances[int(source)] -= int(amount) * count
            balances[int(target)] += int(amount) * count
        self.times(holders, "carried out", {})
        for number, (balance, due) in enumerate(zip(self.rest["balances"], balances)):
            if balance != due:
                self.find("wrong", 1, f"account {number} has {balance}, and by the ledger {due}: a transaction was carried out in part", [])
        for put in self.puts:
            if put[2] == "acknowledged" and isinstance(put[6], str):
                self.find("wrong", 1, f"{put[1]}: {put[6]}, though the account was watched", [put[0]], self.story(put))

    # MARK: stalls

    def stall(self, client, seconds, story):
        side = "affected" if host(client) in self.affected else "surviving"
        if seconds > getattr(self.verdict, f"stall_{side}"):
            setattr(self.verdict, f"stall_{side}", seconds)
            if side == "surviving":
                self.verdict.slowest = f"{seconds:.3f} s: {story()}"

    def stalls(self):
        """From when a client first wanted something until it was acknowledged; and from when an element could be had until somebody had it."""
        wanted, ready = {}, {}
        for put in self.puts:
            client, id, outcome, sends, begun, ended, value = put
            ready[id] = put
            wanted.setdefault(client, begun)
            self.stall(client, ended - wanted[client], lambda: f"{id} {self.story(put)}, wanted at {self.at(wanted[client])}")
            if outcome == "acknowledged":
                del wanted[client]
        had = set()
        for client, id, time, connection, _ in self.takes:
            # Each subscriber has each message; an element is had once.
            key = (client, id) if self.subscriptions else id
            put = ready.get(id)
            if put and put[2] == "acknowledged" and key not in had:
                self.stall(client, time - put[5], lambda: f"{id} {self.story(put)}, with {client} at {self.at(time)}")
            had.add(key)


def judge(kind, history, rest, affected=(), fault_at=0.0, killed=False):
    """`kind`: the way to judge this workload, a method of `Judge`."""
    one = Judge(history, rest, affected, fault_at, killed)
    getattr(one, kind)()
    one.stalls()
    return one.verdict
