"""Clients that move uniquely named coins between accounts, and a check of a state against their moves."""

import collections
import math
import random
import time

from workloads.node_clients import NodeClient

ACCOUNTS = [f"account:{number}" for number in range(100)]
Move = collections.namedtuple("Move", "to sent answered")


class Mover(NodeClient):
    def __init__(self, node, ledger, seed):
        super().__init__(node)
        self.ledger, self.random = ledger, random.Random(seed)

    def step(self, connection):
        (source, to), sent = self.random.sample(ACCOUNTS, 2), time.monotonic()
        try:
            coin = connection.ask("LMOVE", source, to, *self.random.choices(["LEFT", "RIGHT"], k=2))
        except OSError:
            self.ledger.unknown.append(Move(to, sent, None))
            raise
        if coin:
            self.ledger.moves[coin].append(Move(to, sent, time.monotonic()))


class Ledger:
    """Only its reply says which coin a move took. So a move without one may have taken any coin, at any later time.

    A state is a dictionary with the list of coins of each account.
    """

    def __init__(self, first_state):
        self.origins = places_in(first_state)
        self.moves = {coin: [] for coin in self.origins}
        self.unknown = []

    def count_faults(self, state):
        """Each coin must exist exactly once."""
        counts = collections.Counter(coin for coins in state.values() for coin in coins)
        coins = counts.keys() | self.origins.keys()
        return [f"{coin} exists {counts[coin]} times" for coin in coins if counts[coin] != int(coin in self.origins)]

    def faults(self, state, begin, end):
        """The state must be that of a single moment between `begin` and `end`."""
        if faults := self.count_faults(state):
            return faults
        places = places_in(state)
        unknown = collections.Counter(move.to for move in self.unknown if move.sent <= end)
        stays = [(coin, *stay) for coin, place in places.items() for stay in self.stays(coin, place)]
        stays = [(coin, first, last) for coin, first, last in stays if first <= end and last >= begin]
        # At equal times, a stay begins before another one ends.
        edges = sorted([(first, False, coin) for coin, first, _ in stays] + [(last, True, coin) for coin, _, last in stays])
        present = dict.fromkeys(places, 0)
        for _, is_end, coin in edges:
            present[coin] += -1 if is_end else 1
            # A move of unknown outcome explains one coin.
            if collections.Counter(places[coin] for coin, count in present.items() if not count) <= unknown:
                return []
        never = places.keys() - {coin for coin, _, _ in stays}
        return [f"at no moment were all coins in their accounts; these never were: {sorted(never)}"]

    def stays(self, coin, account):
        """When the coin may have been in the account: from sending a move there, until a later move was answered."""
        moves = self.moves[coin]
        arrivals = [Move(self.origins[coin], -math.inf, -math.inf), *moves]
        return [
            (arrival.sent, min((move.answered for move in moves if move.sent > arrival.answered), default=math.inf))
            for arrival in arrivals
            if arrival.to == account
        ]


def places_in(state):
    return {coin: account for account, coins in state.items() for coin in coins}


def state_of(server):
    with server.connect() as connection:
        return dict(zip(ACCOUNTS, connection.ask_all([("LRANGE", account, 0, -1) for account in ACCOUNTS]), strict=True))
