"""Counts the alarms of `rucketctl load alternate`: `make bench-comparison`.

One real server stands behind two relays. Trials alternate between equal relays, and a second relay
that delays one or both operations by a quarter of their median in the last trial with equal relays.
"""

import argparse
import json
import os
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from contextlib import contextmanager, suppress
from pathlib import Path

from rucket_platform.targets.local_server import local_server

LOAD = "small --mix get=95,put=5 --objects 100 --rate 200 --concurrency 32 --max-stall-s 30"
SLOWDOWN = 0.25
METHODS = {"GetObject": b"GET ", "PutObject": b"PUT "}
SLOWED = {"none": (), "rare": ("PutObject",), "all": tuple(METHODS)}


def copy(source, sink, delays_s):
    with suppress(OSError):
        while data := source.recv(65536):
            if delay_s := delays_s.get(data[:4]):
                time.sleep(delay_s)
            sink.sendall(data)
        sink.shutdown(socket.SHUT_WR)


@contextmanager
def relay(port, delays_s):
    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection(("127.0.0.1", port)) as upstream:
                for each in (upstream, self.request):
                    each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                responses = threading.Thread(target=copy, args=(upstream, self.request, {}))
                responses.start()
                copy(self.request, upstream, delays_s)
                responses.join()

    class Server(socketserver.ThreadingTCPServer):
        request_queue_size, daemon_threads = 128, True

    with Server(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()


def run_trial(urls, account):
    """Returns the changes of the medians by operation, and whether any figure raised an alarm."""
    keys = {
        "AWS_ACCESS_KEY_ID": account.access_key_id,
        "AWS_SECRET_ACCESS_KEY": account.secret_access_key,
    }
    profile, *options = LOAD.split()
    with tempfile.TemporaryDirectory() as report:
        command = [sys.executable, "-m", "loadtests", "alternate", profile, *urls, *options]
        command += ["--report", report]
        subprocess.run(command, env=os.environ | keys, check=True, capture_output=True)
        changes = json.loads(Path(report, "results.json").read_text())["changes"]
    medians = {each["operation"]: each for each in changes if each["figure"] == "p50_ms"}
    return medians, any(each["verdict"] == "slower" for each in changes)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--trials", type=int, default=20, help="trials of each kind")
    parser.add_argument("--slowed", nargs="+", choices=["rare", "all"], default=["rare", "all"])
    options = parser.parse_args()
    alarms, delays_s, medians_ms = Counter(), {}, {}
    with local_server({"server": {"workers": 1}, "logging": {"log_requests": False}}) as server:
        account, port = server.start().accounts[0], server.plan.settings.port
        with relay(port, {}) as first, relay(port, delays_s) as second:
            for kind in ("none", *options.slowed) * options.trials:
                delays_s.clear()
                delays_s |= {METHODS[it]: medians_ms[it] * SLOWDOWN / 1000 for it in SLOWED[kind]}
                medians, is_alarm = run_trial((first, second), account)
                alarms[kind] += is_alarm
                if kind == "none":
                    medians_ms = {name: each["first"] for name, each in medians.items()}
                results = (
                    f"{name} {it['first']:.2f} ms {it['percent']:+.0f}% "
                    f"{[round(end) for end in it['interval']]} {it['verdict']}"
                    for name, it in medians.items()
                )
                print(kind, f"load {os.getloadavg()[0]:.0f}", *results, sep=" | ", flush=True)
    print(f"alarms in {options.trials} trials, by slowed operations: {dict(alarms)}")


if __name__ == "__main__":
    main()
