"""Clients that move money between accounts in three shards and check that the total stays the same."""

import random
import threading
from collections.abc import Callable

from harness import TAGS, Cluster, Connection, Node, ReplyError, shard_of

SHARDS: range = range(len(TAGS))
ACCOUNTS: list[str] = [f"account:{number}" for number in range(24)]
ACCOUNTS_BY_SHARD: list[list[str]] = [[account for account in ACCOUNTS if shard_of(account) == shard] for shard in SHARDS]
OPENING_BALANCE: int = 1000
# A client that gives up sooner than the cluster does leaves its transaction behind, and its retry meets it.
TIMEOUTS: tuple[int, ...] = (1, 15)
# Errors with these words are expected while nodes are missing.
TRANSIENT: tuple[str, ...] = ("CLUSTERDOWN", "LOADING", "TRYAGAIN", "have not confirmed it")
# Moves money from the first key to the second, and counts that in the third if there is one.
TRANSFER: str = """redis.call('DECRBY', KEYS[1], ARGV[1]) redis.call('INCRBY', KEYS[2], ARGV[1])
    return KEYS[3] and redis.call('INCR', KEYS[3]) or 0"""


class Client(threading.Thread):
    """Takes each step until it succeeds, through a random node."""

    def __init__(self, cluster: Cluster, name: str, step: Callable[[Connection, int], object]) -> None:
        super().__init__(name=name, daemon=True)
        self.cluster, self.step = cluster, step
        self.acknowledged: int = 0
        self.failure: str | None = None
        self.stop = threading.Event()
        self.start()

    def run(self) -> None:
        wires: dict[Node, Connection] = {}
        # The pause leaves CPU time for the snapshots.
        while not self.failure and not self.stop.wait(random.uniform(0, 0.02)):
            node = random.choice(self.cluster.nodes)
            try:
                if node not in wires:
                    wires[node] = node.connect(random.choice(TIMEOUTS))
                self.step(wires[node], self.acknowledged)
                self.acknowledged += 1
            except (OSError, ReplyError, RuntimeError) as error:
                if not isinstance(error, OSError) and not any(code in str(error) for code in TRANSIENT):
                    self.failure = f"{self.name}, through {node}: {error}"
                if node in wires:
                    wires.pop(node).close()
        for wire in wires.values():
            wire.close()


def parties(count: int) -> list[str]:
    """Accounts of different shards."""
    return [random.choice(accounts) for accounts in random.sample(ACCOUNTS_BY_SHARD, count)]


def transaction(wire: Connection, *commands: tuple) -> list | None:
    results = wire.ask_all([("MULTI",), *commands, ("EXEC",)])[-1]
    if any(isinstance(result, ReplyError) for result in results or []):
        raise RuntimeError(f"a command failed inside EXEC: {[type(result).__name__ for result in results]}")
    return results


def check_total(balances: list[str]) -> None:
    if None in balances or sum(map(int, balances)) != OPENING_BALANCE * len(ACCOUNTS):
        raise RuntimeError(f"the balances {balances} don't add up to {OPENING_BALANCE * len(ACCOUNTS)}")


def open_accounts(wire: Connection) -> None:
    wire.ask("MSET", *(word for account in ACCOUNTS for word in (account, OPENING_BALANCE)))


def transfer_with_multi(wire: Connection, _step: int) -> None:
    (payer, first, second), amount = parties(3), random.randint(1, 50)
    transaction(wire, ("DECRBY", payer, 2 * amount), ("INCRBY", first, amount), ("INCRBY", second, amount))


def transfer_with_watch(wire: Connection, _step: int) -> None:
    (payer, payee), amount = parties(2), random.randint(1, 50)
    while True:
        wire.ask("WATCH", payer, payee)
        one, other = map(int, wire.ask("MGET", payer, payee))
        if transaction(wire, ("MSET", payer, one - amount, payee, other + amount)):
            return


def transfer_with_script(wire: Connection, _step: int) -> None:
    wire.ask("EVAL", TRANSFER, 2, *parties(2), random.randint(1, 50))


def receipts(teller: int) -> str:
    return f"receipts:{{{TAGS[teller]}}}"


def transfer_once(teller: int, wire: Connection, step: int) -> None:
    """A retry is the same command, and the receipts show that it is executed once."""
    accounts = ACCOUNTS_BY_SHARD[step % len(SHARDS)], ACCOUNTS_BY_SHARD[(step + 1) % len(SHARDS)]
    payer, payee = (some[step % len(some)] for some in accounts)
    count = wire.ask("KV.ONCE", f"teller{teller}:{step}", "EVAL", TRANSFER, 3, payer, payee, receipts(teller), 1 + step % 50)
    if count != step + 1:
        raise RuntimeError(f"transfer {step + 1} got the receipt {count}")


def audit_with_mget(wire: Connection, _step: int) -> None:
    check_total(wire.ask("MGET", *ACCOUNTS))


def audit_with_multi(wire: Connection, _step: int) -> None:
    check_total(transaction(wire, *(("GET", account) for account in ACCOUNTS)))


def touch_an_account(wire: Connection, _step: int) -> None:
    """A write in one shard, which has to wait for locks."""
    wire.ask("INCRBY", random.choice(ACCOUNTS), 0)


STEPS: tuple = (
    transfer_with_multi,
    transfer_with_watch,
    transfer_with_script,
    audit_with_mget,
    audit_with_multi,
    touch_an_account,
)
