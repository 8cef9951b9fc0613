"""A busy channel with so many subscribers that their nodes send messages in batches."""

import concurrent.futures

PUBLISHERS, MESSAGES, SUBSCRIBERS_PER_NODE = 4, 100, 40


def test_every_subscriber_gets_every_message_in_one_order(cluster, cleanup):
    subscribers = [cleanup.enter_context(node.connect()) for node in cluster for _ in range(SUBSCRIBERS_PER_NODE)]
    for subscriber in subscribers:
        assert subscriber.ask("SUBSCRIBE", "news") == ["subscribe", "news", 1]

    def publish(number):
        with cluster[1 + number % 3].connect() as connection:
            for message in range(MESSAGES):
                connection.ask("PUBLISH", "news", f"{number} {message}")

    with concurrent.futures.ThreadPoolExecutor(PUBLISHERS) as pool:
        list(pool.map(publish, range(PUBLISHERS)))
    first, *others = ([subscriber.read()[2] for _ in range(PUBLISHERS * MESSAGES)] for subscriber in subscribers)
    for number in range(PUBLISHERS):
        assert [text for text in first if text.startswith(f"{number} ")] == [f"{number} {message}" for message in range(MESSAGES)]
    assert all(received == first for received in others)
