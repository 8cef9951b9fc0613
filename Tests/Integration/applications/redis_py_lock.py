"""redis-py's own Lock: one holder at a time, also while the leader changes."""
# Needs EVAL EVALSHA
import threading

from tour import expect, failover, store

balance, inside, most = 0, 0, 0


def deposit():
    global balance, inside, most
    client = store()
    for _ in range(50):
        with client.lock("account", timeout=30, sleep=0.002):
            inside += 1
            most = max(most, inside)
            before = balance
            client.incr("deposits")
            balance = before + 1
            inside -= 1


threads = [threading.Thread(target=deposit) for _ in range(4)]
for thread in threads:
    thread.start()
failover()
for thread in threads:
    thread.join()
expect("deposits, and who was inside at once", (balance, store().get("deposits"), most), (200, "200", 1))
print("200 deposits under one lock")
