"""Sends the pieces of a large version concurrently, within the window of a region stream."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, override

from rucket.jobs.regions.link import AbandonedError
from rucket.jobs.regions.window import Traffic
from rucket.model.errors import (
    CorruptionError,
    DeviceError,
    EncryptionKeyError,
    RegionRejectedError,
)
from rucket.service.geo.sending.delivery import MERGED
from rucket.service.geo.sending.outgoing import ROW_SIZE_BYTES
from rucket.service.geo.sending.piece_sending import PieceSender, send_in_pieces

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable

    from rucket.jobs.regions.link import Link
    from rucket.jobs.regions.window import Reservation
    from rucket.model.messages.region_messages import Batch
    from rucket.ports.tasks import Task
    from rucket.service.geo.progress.pending import PendingVersion
    from rucket.service.geo.sending.outgoing import LargeVersion, OutgoingBatch
    from rucket.service.geo.sending.piece_sending import Piece
    from rucket.state.changes import Change


class WindowedPieces(PieceSender):
    """The transfer of one version.

    Args:
        change: Identifies a single version.
        on_progress: Called whenever the other region has stored a piece.

    Attributes:
        delivered: The message of the version, once the other region has confirmed it.
    """

    def __init__(
        self,
        link: Link,
        change: Change,
        is_abandoned: Callable[[], bool],
        on_progress: Callable[[], None],
    ) -> None:
        super().__init__(link.ports.tasks)
        self._link = link
        self._ports = link.ports
        self._change = change
        self._is_abandoned = is_abandoned
        self._on_progress = on_progress
        self.delivered: Batch | None = None

    async def transfer(self) -> PendingVersion | None:
        """Sends the version unless it has been deleted. Returns the version if it is unreadable.

        Raises:
            OperatingError: The other region is unreachable or refuses the version.
            AbandonedError: The transfer is no longer needed.
        """
        ports, current = self._ports, await self._read_row()
        if not current.batch.changes:
            return current.unreadable[0].version if current.unreadable else None
        version = current.extract_version(0)
        try:
            await send_in_pieces(
                ports.tasks, ports.outgoing, ports.other, version, ports.gateway.index, self
            )
        except (CorruptionError, DeviceError, EncryptionKeyError) as error:
            return version.as_pending(str(error))
        except FileNotFoundError:
            return None  # The version was replaced or deleted, and that change will be sent later.
        except RegionRejectedError:
            # Another sender, such as a write to a Global bucket, may have finished it first.
            offer = (await self._read_row()).batch
            if not MERGED.issuperset((await self.request(ports.other.send_changes, offer)).results):
                raise
            if not offer.changes:
                return None
        self.delivered = version.batch
        return None

    async def _read_row(self) -> OutgoingBatch:
        build = partial(self._ports.outgoing.build_batch, [self._change], with_data=False)
        return await self._ports.tasks.run_blocking(build)

    @override
    def piece_size_bytes(self) -> int:
        return self._link.window.piece_size_bytes

    @override
    async def refresh(self, version: LargeVersion) -> LargeVersion:
        # A version that was renamed in the meantime is still completed, as the rename's source.
        current = await self._read_row()
        return current.extract_version(0) if current.batch.changes else version

    @override
    async def request[T](self, call: Callable[..., T], *arguments: Any) -> T:
        responses: list[T] = []

        async def send() -> int:
            responses.append(await self._ports.tasks.run_blocking(call, *arguments))
            return ROW_SIZE_BYTES

        reservation = await self._link.reserve(Traffic.SMALL, ROW_SIZE_BYTES, self._is_abandoned)
        await self._link.run(reservation, send)
        return responses[0]

    @override
    async def send_all(
        self, pieces: Iterable[tuple[int, Piece]], send: Callable[[int, Piece], Awaitable[None]]
    ) -> None:
        errors: list[Exception] = []
        running: list[Task[None]] = []

        async def run(reservation: Reservation, number: int, piece: Piece) -> None:
            async def send_piece() -> int:
                await send(number, piece)
                self._on_progress()
                return piece.size_bytes

            try:
                await self._link.run(reservation, send_piece)
            except Exception as error:  # noqa: BLE001 -- raised once all pieces have ended
                errors.append(error)

        def is_over() -> bool:
            return bool(errors) or self._is_abandoned()

        try:
            for number, piece in pieces:
                reservation = await self._link.reserve(Traffic.BULK, piece.size_bytes, is_over)
                running = [each for each in running if not each.done()]
                running.append(self._ports.tasks.spawn(run(reservation, number, piece), "piece"))
        except AbandonedError as error:
            errors.append(error)
        for task in running:
            await task
        if errors:
            try:
                raise errors[0]
            finally:
                errors.clear()  # The errors refer to this list through their frames.
