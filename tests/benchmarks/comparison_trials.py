"""Counts the alarms of `rucketctl load alternate`: `make bench-comparison`.

One real server stands behind two relays. Trials alternate between equal relays, and a second relay
that holds the responses of one or both operations for a quarter of the time that they took.
A fixed delay would be a different share of the latency whenever the machine's load changes.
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
SLOWED = {"none": (), "rare": (b"PUT ",), "all": (b"GET ", b"PUT ")}


def copy(source, sink, inspect):
    with suppress(OSError):
        while data := source.recv(65536):
            inspect(data)
            sink.sendall(data)
        sink.shutdown(socket.SHUT_WR)


@contextmanager
def relay(port, slowed_methods):
    class Handler(socketserver.BaseRequestHandler):
        started_s = None

        def note_request(self, data):
            if data[:4] in slowed_methods:
                self.started_s = time.perf_counter()

        def hold_response(self, data):
            if self.started_s is not None and not data.startswith(b"HTTP/1.1 100"):
                time.sleep((time.perf_counter() - self.started_s) * SLOWDOWN)
                self.started_s = None

        def handle(self):
            with socket.create_connection(("127.0.0.1", port)) as upstream:
                for each in (upstream, self.request):
                    each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                responses = threading.Thread(
                    target=copy, args=(upstream, self.request, self.hold_response)
                )
                responses.start()
                copy(self.request, upstream, self.note_request)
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
    alarms, slowed_methods = Counter(), []
    with local_server({"server": {"workers": 1}, "logging": {"log_requests": False}}) as server:
        account, port = server.start().accounts[0], server.plan.settings.port
        with relay(port, ()) as first, relay(port, slowed_methods) as second:
            for kind in ("none", *options.slowed) * options.trials:
                slowed_methods[:] = SLOWED[kind]
                medians, is_alarm = run_trial((first, second), account)
                alarms[kind] += is_alarm
                results = (
                    f"{name} {it['first']:.2f} ms {it['percent']:+.0f}% "
                    f"{[round(end) for end in it['interval']]} {it['verdict']}"
                    for name, it in medians.items()
                )
                verdict, load = (
                    "ALARM" if is_alarm else "no alarm",
                    f"load {os.getloadavg()[0]:.0f}",
                )
                print(kind, verdict, load, *results, sep=" | ", flush=True)
    print(f"alarms in {options.trials} trials, by slowed operations: {dict(alarms)}")


if __name__ == "__main__":
    main()
