"""python-redis-lock: one holder at a time, who waits is woken, and a lock is renewed, also while the leader changes."""
# Needs BLPOP EVALSHA
import threading, time

import redis_lock

from tour import expect, failover, store, until

balance, inside, most, problems = 0, 0, 0, []


def deposit():
    global balance, inside, most
    client = store()
    try:
        for _ in range(50):
            with redis_lock.Lock(client, "account", expire=30):
                inside += 1
                most = max(most, inside)
                before = balance
                client.incr("deposits")
                balance = before + 1
                inside -= 1
    except Exception as problem:
        problems.append(repr(problem))


threads = [threading.Thread(target=deposit) for _ in range(4)]
for thread in threads:
    thread.start()
until("the first have had the lock", lambda: problems or balance > 10)
failover()
for thread in threads:
    thread.join()
expect("problems", problems, [])
expect("deposits, and who was inside at once", (balance, store().get("deposits"), most), (200, "200", 1))

# One that lasts longer than it says is renewed meanwhile.
with redis_lock.Lock(store(), "long", expire=1, auto_renewal=True):
    time.sleep(2.5)
    expect("another one gets it", redis_lock.Lock(store(), "long", expire=1).acquire(blocking=False), False)
expect("afterwards another one gets it", redis_lock.Lock(store(), "long", expire=1).acquire(blocking=False), True)
print(f"python-redis-lock {redis_lock.__version__}: 200 deposits under one lock, one renewal")
