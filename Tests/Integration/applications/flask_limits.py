"""Flask-Limiter: a web application answers 429 where the limit is reached, with each strategy, also when the leader changes in between."""
# Needs EVALSHA
import importlib.metadata

import flask
from flask_limiter import Limiter
from flask_limiter.util import get_remote_address
from limits.strategies import STRATEGIES

from tour import expect, failover, port


def application(strategy):
    app = flask.Flask(__name__)
    limiter = Limiter(get_remote_address, app=app, storage_uri=f"redis://localhost:{port()}", strategy=strategy, key_prefix=strategy, headers_enabled=True)

    @app.get("/")
    @limiter.limit("10 per hour")
    def page():
        return "hello"

    return app.test_client()


clients = {strategy: application(strategy) for strategy in STRATEGIES}


def ask(count):
    """What a few requests are answered, and how many are left by the last header."""
    answers = {}
    for strategy, client in clients.items():
        replies = [client.get("/") for _ in range(count)]
        answers[strategy] = [reply.status_code for reply in replies], replies[-1].headers["X-RateLimit-Remaining"]
    return answers


expect("before", ask(6), {strategy: ([200] * 6, "4") for strategy in STRATEGIES})
failover()
expect("after", ask(6), {strategy: ([200] * 4 + [429] * 2, "0") for strategy in STRATEGIES})
print(f"Flask-Limiter {importlib.metadata.version('flask-limiter')}: {', '.join(STRATEGIES)}")
