"""Runs one user for a period."""

import gevent

from loadtests.generator.engine import Engine
from loadtests.recording import merged


def measure(work, period):
    engine = Engine(work)

    def serve():
        while True:
            engine.serve()

    user = gevent.spawn(serve)
    try:
        engine.measure(period)
    finally:
        user.kill()
    return merged(work.meter.recording.totals().values())
