"""The temporary file through which boto3 receives a region's CA certificate."""

import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from rucket_platform.clients.ca_certificates import ca_file_for


def test_clients_that_are_created_at_the_same_time_share_one_file(monkeypatch, tmp_path):
    create, both_threads = tempfile.NamedTemporaryFile, threading.Barrier(2)

    def create_together(*arguments, **options):
        with suppress(threading.BrokenBarrierError):  # A lock keeps the second thread out.
            both_threads.wait(timeout=0.2)
        return create(*arguments, **options)

    monkeypatch.setattr(tempfile, "NamedTemporaryFile", create_together)
    certificate = f"the certificate of {tmp_path}"

    with ThreadPoolExecutor(2) as threads:
        first, second = threads.map(ca_file_for, [certificate] * 2)

    assert first == second
    assert Path(first).read_text() == certificate
