"""How large a simulated world is, and what is planted in it."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from rucket.service.data.open_readers import OpenReaders
from rucket.service.encryption.object_encryption import NO_ENCRYPTION, ObjectEncryption
from rucket.store.index.row_versions import SIZE_BYTES, RowVersions
from rucket.store.sync_strategy import ALWAYS, SyncStrategy

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.jobs.delivery.event_delivery import EventSink
    from rucket.ports.asgi import Application
    from rucket.ports.index import Index
    from rucket.ports.log import Log
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.request_observer import RequestObserver

    AppMaker = Callable[[ServiceContext, RequestObserver], Application]
    LogWrapper = Callable[[Log], Log]
    IndexWrapper = Callable[[Index], Index]
    SinkWrapper = Callable[[EventSink], EventSink]


def new_row_stamps() -> RowVersions:
    """Those of a server that starts."""
    return RowVersions(bytearray(SIZE_BYTES))


@dataclass(frozen=True, slots=True)
class WorldSettings:
    """How large a world is.

    Attributes:
        make_app: makes a gateway's application.
        wrap_log, wrap_index: plant something between the store and its log or index.
        wrap_sink: plants something between the delivery of events and its sink.
        make_row_stamps: by which the node tells gateways what has changed.
        keeps_log_for_consumers: whether the log waits for the delivery of events.
        gateways_wait_for_node: whether gateways start only when the node has recovered.
        processes_may_fail: whether disks fail, so that processes may end by themselves.
        encryption: what gateways do about it.
        compresses: whether all new objects are compressed.
        data_sync: when gateways sync blobs.
        config: server settings in the shape of ``rucket.toml``. See `World.configure`.
    """

    make_app: AppMaker
    gateway_count: int = 2
    log_segment_size_bytes: int = 256 * 1024
    flush_interval_s: float = 0.5
    garbage_interval_s: float = 0.1
    commit_timeout_s: float = 5.0
    inline_size_bytes_max: int = 2048
    packed_size_bytes_max: int = 0
    packed_segment_size_bytes: int = 64 * 1024
    compaction_rest_s: float = 2.0
    wrap_log: LogWrapper = lambda log: log
    wrap_index: IndexWrapper = lambda index: index
    wrap_sink: SinkWrapper = lambda sink: sink
    make_readers: Callable[[], OpenReaders] = OpenReaders
    make_row_stamps: Callable[[], RowVersions] = new_row_stamps
    keeps_log_for_consumers: bool = True
    gateways_wait_for_node: bool = True
    processes_may_fail: bool = False
    encryption: ObjectEncryption = NO_ENCRYPTION
    compresses: bool = False
    data_sync: SyncStrategy = ALWAYS
    config: Mapping[str, Any] = field(default_factory=dict)
