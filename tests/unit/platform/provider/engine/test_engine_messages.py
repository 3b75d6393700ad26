"""What the provider says while it works, to a real gRPC server in the engine's place."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc  # type: ignore[import-untyped]
import pytest
from pulumi.runtime.proto import engine_pb2_grpc

from rucket_platform.provider.engine import messages
from tests.support.server import free_ports


class Engine(engine_pb2_grpc.EngineServicer):
    """Remembers what it is told."""

    def __init__(self) -> None:
        self.told: list[Any] = []

    def Log(self, request: Any, context: Any) -> Any:  # noqa: N802 -- as gRPC calls it
        self.told.append(request)
        context.abort(grpc.StatusCode.INTERNAL, "the answer doesn't matter")


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> Iterator[Engine]:
    """An engine that the provider is connected to."""
    monkeypatch.setattr(messages._EngineConnection, "engine", None)
    monkeypatch.setattr(messages._EngineConnection, "last", "")
    made = Engine()
    server = grpc.server(ThreadPoolExecutor(max_workers=1))
    engine_pb2_grpc.add_EngineServicer_to_server(made, server)
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    messages.connect(f"127.0.0.1:{port}")
    yield made
    server.stop(None).wait()


def test_the_engine_is_told_what_is_new(engine: Engine) -> None:
    """Each text takes the place of the one before, and isn't kept."""
    for text in ("us lacks 7 changes", "us lacks 7 changes", "us lacks 3 changes"):
        messages.report_progress(text)

    assert [one.message for one in engine.told] == ["us lacks 7 changes", "us lacks 3 changes"]
    assert all(one.ephemeral for one in engine.told)


def test_work_goes_on_where_no_engine_listens(engine: Engine) -> None:
    """It has ended, or there is none."""
    messages.connect(f"127.0.0.1:{free_ports(1)[0]}")

    messages.report_progress("us lacks 7 changes")

    assert engine.told == []
