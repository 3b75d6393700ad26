"""Runs the canary as a process."""

import subprocess
import sys
from contextlib import contextmanager, suppress
from urllib.request import ProxyHandler, build_opener

from rucket_platform.wait import wait_until
from tests.support.server import free_ports

DELETED = 'rucket_canary_checks_total{check="delete",region="%s",result="passed"}'


@contextmanager
def running_canary(arguments, directory, series, **options):
    """Run a canary until a series is positive, and then yield its process."""
    address = f"127.0.0.1:{free_ports(1)[0]}"
    arguments = [*arguments, f"--state={directory}/state", f"--listen={address}", "--interval=0.1"]

    def is_positive():
        assert process.poll() is None
        opener = build_opener(ProxyHandler({}))
        with suppress(OSError), opener.open(f"http://{address}/metrics") as response:
            text = response.read().decode()
            return series in text and f"{series} 0.0" not in text
        return False

    with subprocess.Popen([sys.executable, *arguments], cwd=directory, **options) as process:
        try:
            wait_until(is_positive, timeout_s=120, description=series)
            yield process
        finally:
            process.kill()
