"""Sends the provider's progress messages and warnings to the Pulumi engine for display."""

from __future__ import annotations

import logging
from typing import Any

import grpc  # type: ignore[import-untyped]
from pulumi.runtime.proto import engine_pb2, engine_pb2_grpc

_TIMEOUT_S = 2.0


class _EngineConnection:
    """The process's connection to the engine, which is None in tests."""

    engine: Any = None
    last = ""


class _EngineLogHandler(logging.Handler):
    """Displays warnings as permanent messages, and other log records as progress updates."""

    def emit(self, record: logging.LogRecord) -> None:
        if record.levelno >= logging.WARNING:
            _send(engine_pb2.LogRequest(severity=engine_pb2.WARNING, message=record.getMessage()))
        else:
            report_progress(record.getMessage())


def connect(engine_address: str) -> None:
    """Connect to the Pulumi engine, and forward progress messages and log records to it."""
    _EngineConnection.engine = engine_pb2_grpc.EngineStub(grpc.insecure_channel(engine_address))
    logger = logging.getLogger("rucket_platform")
    logger.setLevel(logging.INFO)
    logger.addHandler(_EngineLogHandler())


def report_progress(text: str) -> None:
    """Show a progress message, replacing the previous message."""
    if _EngineConnection.engine is None or text == _EngineConnection.last:
        return
    _EngineConnection.last = text
    _send(engine_pb2.LogRequest(severity=engine_pb2.INFO, message=text, ephemeral=True))


def _send(message: engine_pb2.LogRequest) -> None:
    if _EngineConnection.engine is None:
        return
    try:
        _EngineConnection.engine.Log(message, timeout=_TIMEOUT_S)
    except grpc.RpcError:
        # Messages are informational, so a failure is ignored.
        return
