"""redis-py: a subscriber in a thread, transactional pipelines, and optimistic locking with WATCH."""
# Needs MULTI WATCH SUBSCRIBE
import threading

import redis

from tour import expect, failover, store, until

client = store()

# pubsub().run_in_thread(): every message arrives once, in order.
received = []
subscription = client.pubsub()
subscription.subscribe(news=lambda message: received.append(int(message["data"])))
listener = subscription.run_in_thread(sleep_time=0.1)
until("the subscription is there", lambda: client.pubsub_numsub("news") == [("news", 1)])
for number in range(300):
    expect("PUBLISH reaches the subscriber", client.publish("news", number), 1)
    if number == 100:
        failover()
until("the messages are there", lambda: len(received) >= 300)
listener.stop()
listener.join()
expect("messages", received, list(range(300)))

# A pipeline is a transaction unless told otherwise.
for number in range(1, 101):
    with client.pipeline() as pipeline:
        pipeline.incr("orders").rpush("order:ids", number).llen("order:ids")
        expect("the transaction", pipeline.execute(), [number, number, number])


# Two threads sell the same tickets; who sees that a watched key has changed tries again.
def sell(pipeline):
    left = int(pipeline.get("tickets"))
    pipeline.multi()
    if left:
        pipeline.set("tickets", left - 1)
        pipeline.incr("sold")


def seller():
    own = store()
    for _ in range(60):
        own.transaction(sell, "tickets")


client.set("tickets", 100)
sellers = [threading.Thread(target=seller) for _ in range(2)]
for thread in sellers:
    thread.start()
for thread in sellers:
    thread.join()
expect("tickets left and sold", client.mget("tickets", "sold"), ["0", "100"])
print(f"redis-py {redis.__version__}: 300 messages, 100 transactions, 100 tickets")
