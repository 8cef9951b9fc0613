"""limits: each strategy lets through as many as its limit says, whoever asks, also while the leader changes."""
# Needs EVALSHA
import threading

import limits
from limits.storage import RedisStorage
from limits.strategies import STRATEGIES

from tour import expect, failover, port, until

LIMIT = limits.parse("100 per hour")
allowed = {name: 0 for name in STRATEGIES}
attempts = {name: 0 for name in STRATEGIES}
mutex, problems = threading.Lock(), []


def client():
    own = {name: strategy(RedisStorage(f"redis://localhost:{port()}")) for name, strategy in STRATEGIES.items()}
    try:
        for _ in range(60):
            for name, limiter in own.items():
                passed = limiter.hit(LIMIT, name, "ada")
                with mutex:
                    allowed[name] += passed
                    attempts[name] += 1
    except Exception as problem:
        problems.append(repr(problem))


threads = [threading.Thread(target=client) for _ in range(4)]
for thread in threads:
    thread.start()
until("the first have asked", lambda: problems or min(attempts.values()) >= 20)
failover()
for thread in threads:
    thread.join()
expect("problems", problems, [])
expect("let through", allowed, {name: 100 for name in STRATEGIES})
for name, strategy in STRATEGIES.items():
    limiter = strategy(RedisStorage(f"redis://localhost:{port()}"))
    expect(f"{name}: left", limiter.get_window_stats(LIMIT, name, "ada").remaining, 0)
    expect(f"{name}: another may ask", limiter.test(LIMIT, name, "eve"), True)
    limiter.clear(LIMIT, name, "ada")
    expect(f"{name}: after it was cleared", limiter.hit(LIMIT, name, "ada"), True)
print(f"limits {limits.__version__}: {', '.join(STRATEGIES)}")
