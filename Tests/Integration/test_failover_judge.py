"""The judge of the failover tests finds each planted loss in a written history, and nothing in the honest one.

Each check changes an honest history in one way. Clients of node 1 have lost their node; those of node 2 have not.
"""

import copy

import pytest
from failover.judge import judge

ONE, TWO, LISTENER = "redis-py:put@1", "small:put@2", "small:SUBSCRIBE@2"


def puts(client, count, value=lambda number: number):
    return [
        [client, f"{client}-{number}", "acknowledged", 1, number, number + 0.1, value(number)] for number in range(1, count + 1)
    ]


def check_that(kind, change, history, rest, killed=False, **expected):
    history, rest = copy.deepcopy((history, rest))
    change(history, rest)
    verdict = judge(kind, history, rest, affected=[1], fault_at=3, killed=killed)
    found = {name: getattr(verdict, name) for name in ("lost", "doubled", "doubled_surviving", "repeated", "wrong")}
    assert {name: count for name, count in found.items() if count} == expected, verdict.findings
    assert bool(verdict.findings) == verdict.failed


def test_lost_and_doubled_increments_are_found():
    history = {"puts": puts(ONE, 5) + puts(TWO, 5), "takes": [], "subscriptions": []}
    rest = {ONE: 5, TWO: 5}

    def shift(first, by, outcome=None, sends=1):
        def change(history, rest):
            for put in history["puts"][first:5]:
                put[6] += by
            rest[ONE] += by
            if outcome:
                history["puts"][first - 1][2] = outcome
            history["puts"][first][3] = sends

        return change

    check_that("counter", lambda history, rest: None, history, rest)
    check_that("counter", shift(2, -1), history, rest, lost=1)
    check_that("counter", shift(2, 1), history, rest, doubled=1)
    check_that("counter", shift(2, 1, sends=2), history, rest, repeated=1)
    check_that("counter", shift(2, 2, sends=2), history, rest, doubled=1, repeated=1)
    check_that("counter", shift(2, 0, "unknown"), history, rest)
    check_that("counter", shift(2, -1, "unknown"), history, rest)
    check_that("counter", shift(2, 0, "refused"), history, rest, doubled=1)
    check_that("counter", lambda history, rest: rest.update({TWO: 4}), history, rest, lost=1)
    check_that("counter", lambda history, rest: rest.update({TWO: 6}), history, rest, doubled=1, doubled_surviving=1)

    def late(history, rest):
        """The second one had no known outcome, and is executed after the fourth."""
        history["puts"][1][2] = "unknown"
        history["puts"][2][6], history["puts"][3][6] = 2, 3

    check_that("counter", late, history, rest)

    def twice(history, rest):
        late(history, rest)
        rest[ONE] = 6

    check_that("counter", twice, history, rest, doubled=1)


def test_lost_and_doubled_elements_are_found():
    history = {"puts": puts(ONE, 5) + puts(TWO, 5), "subscriptions": []}
    history["takes"] = [[TWO, put[1], put[5] + 0.1, 1, True] for put in history["puts"][1:]]
    rest = [(history["puts"][0][1], "store")]

    def put(index, **values):
        def change(history, rest):
            for name, value in values.items():
                history["puts"][index][{"outcome": 2, "sends": 3}[name]] = value

        return change

    def again(client, sends=1):
        def change(history, rest):
            history["takes"].append([client, history["takes"][-1][1], 9, 1, False])
            history["puts"][-1][3] = sends

        return change

    def held(history, rest):
        """A taker has it in its list still, and did it already."""
        rest.append((history["takes"][0][1], TWO))

    def last(moment, numbered=False):
        """The killed node's client had it, at that time."""

        def change(history, rest):
            history["takes"].append([ONE, history["takes"][0][1], moment, 1, numbered])

        return change

    check_that("elements", lambda history, rest: None, history, rest)
    check_that("elements", last(2.9), history, rest, killed=True, repeated=1)
    check_that("elements", last(2.9), history, rest, killed=False, doubled=1)
    check_that("elements", last(2.9, numbered=True), history, rest, killed=True, doubled=1)
    check_that("elements", last(2.5), history, rest, killed=True, doubled=1)
    check_that("elements", held, history, rest)
    check_that("elements", lambda history, rest: rest.clear(), history, rest, lost=1)
    check_that("elements", lambda history, rest: history["takes"].pop(), history, rest, lost=1)
    check_that("elements", again(TWO), history, rest, doubled=1, doubled_surviving=1)
    check_that("elements", again(ONE), history, rest, doubled=1)
    check_that("elements", again(TWO, sends=2), history, rest, repeated=1)
    check_that("elements", put(3, outcome="refused"), history, rest, doubled=1)
    check_that("elements", put(3, outcome="unknown"), history, rest)
    check_that("elements", put(3, outcome="error"), history, rest, wrong=1)
    check_that("elements", lambda history, rest: rest.append(("nobody's-1", "store")), history, rest, wrong=1)
    check_that("elements", lambda history, rest: rest.append((history["takes"][0][1], "store")), history, rest, doubled=1)


def test_lost_doubled_and_reordered_messages_are_found():
    history = {"puts": puts(TWO, 6)}
    history["takes"] = [[LISTENER, put[1], put[5], 1, False] for put in history["puts"][1:]]
    # The first message was sent before the subscription was confirmed.
    history["subscriptions"] = [[LISTENER, [1.5], 9]]

    def reconnected(host):
        def change(history, rest):
            listener = LISTENER[:-1] + host
            history["subscriptions"] = [[listener, [1.5, 5], 9]]
            for take in history["takes"]:
                take[0] = listener
            history["takes"] += [[listener, take[1], 8, 2, False] for take in history["takes"][-2:]]

        return change

    def swapped(history, rest):
        history["takes"][1:3] = reversed(history["takes"][1:3])

    check_that("messages", lambda history, rest: None, history, [])
    check_that("messages", lambda history, rest: history["takes"].pop(2), history, [], lost=1)
    check_that(
        "messages",
        lambda history, rest: history["takes"].append(history["takes"][2]),
        history,
        [],
        doubled=1,
        doubled_surviving=1,
    )
    check_that("messages", reconnected("1"), history, [], repeated=2)
    check_that("messages", reconnected("2"), history, [], doubled=2, doubled_surviving=2)
    check_that("messages", swapped, history, [], wrong=1)
    check_that("messages", lambda history, rest: history["subscriptions"][0][1].clear(), history, [], wrong=1)


def test_lost_doubled_and_partial_transfers_are_found():
    history = {"puts": puts(TWO, 4, lambda number: [0, 0, 1]), "takes": [], "subscriptions": []}
    rest = {"deposit": 100, "balances": [60, 140], "ledger": {f"{put[1]}:0:1:10": 1 for put in history["puts"]}}

    def undone(history, rest):
        rest["ledger"].popitem()
        rest["balances"] = [70, 130]

    def doubled(history, rest):
        rest["ledger"][f"{TWO}-1:0:1:10"] = 2
        rest["balances"] = [50, 150]

    def unseen(history, rest):
        history["puts"][1][6] = "the balance was another"

    check_that("transfers", lambda history, rest: None, history, rest)
    check_that("transfers", undone, history, rest, lost=1)
    check_that("transfers", doubled, history, rest, doubled=1, doubled_surviving=1)
    check_that("transfers", unseen, history, rest, wrong=1)
    check_that("transfers", lambda history, rest: rest.update(balances=[60, 130]), history, rest, wrong=1)


def test_a_stall_lasts_until_the_next_acknowledgement():
    history = {"puts": puts(ONE, 9) + puts(TWO, 9), "takes": [], "subscriptions": []}
    for number in (3, 4):
        history["puts"][number][2] = "refused"
    verdict = judge("counter", history, {ONE: 9, TWO: 9}, affected=[1])
    assert verdict.stall_affected == pytest.approx(2.1)
    assert verdict.stall_surviving == pytest.approx(0.1)
