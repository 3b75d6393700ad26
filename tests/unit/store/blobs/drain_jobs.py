"""Runs drains and rescues on a node with two different fragments in one slot."""

from rucket.model.identifiers.slot_ids import blob_of
from rucket.store.blobs.evacuation.draining import DeviceDrain

SIZE_BYTES = 400_000
REBUILT, STALE = b"r" * SIZE_BYTES, b"s" * SIZE_BYTES


class IgnoredProgress:
    def moved(self, size_bytes):
        pass

    def passed(self, skipped_count):
        pass


def start(job_type, node, file_id):
    """Returns a job for device 2, in a cluster where only the stale fragment is a duplicate."""

    def referenced(prefix):
        return iter([blob_of(file_id)] if blob_of(file_id).startswith(prefix) else [])

    def is_counted(_file_id, header):
        return STALE.startswith(header)

    return job_type(
        2, node.devices[2], node.blobs, referenced, IgnoredProgress(), is_counted=is_counted
    )


def remaining_fragments(job, node, file_id):
    """Finishes a job, and returns the first byte of each fragment on the other devices."""
    for _ in range(60):
        job.step()
    assert job.is_empty if isinstance(job, DeviceDrain) else job.is_complete
    return [
        each for number, each in node.blobs.headers_by_device(file_id, 1).items() if number != 2
    ]
