"""Measures the machine's current speed as the CPU time of a fixed calibration workload.

A server's CPU time per request varies between machines and with cache contention. Dividing by the
calibration time makes costs comparable. The workload resembles the work of a Python server.
"""

import hashlib
import json
import time
from statistics import median

ROUND_COUNT = 5
REPEAT_COUNT = 40
BODY = bytes(range(256)) * 256
RECORD = {f"name-{n}": [n, f"value-{n}" * 3, {"inner": n / 7}] for n in range(60)}


def measure_calibration_s() -> float:
    """Return the median CPU time of several runs of the workload, in seconds."""
    return median(_time_workload_s() for _ in range(ROUND_COUNT))


def _time_workload_s() -> float:
    started = time.process_time()
    for number in range(REPEAT_COUNT):
        text = json.dumps({**RECORD, "number": number})
        found = json.loads(text)
        names = sorted(found, key=lambda name: name[::-1])
        joined = "\n".join(f"{name.upper()}:{found[name]}" for name in names)
        hashlib.sha256(joined.encode() + BODY).hexdigest()
    return time.process_time() - started
