"""A load balancer in the test's event loop, in front of regions that the test controls."""

import asyncio
from contextlib import asynccontextmanager, closing, suppress

from rucket_platform.clients.front_control import PinRequest, read_routing, send_request
from rucket_platform.front.health_checks import HealthChecker
from rucket_platform.front.listener import Listener
from rucket_platform.front.regions import Node, Region, Regions
from rucket_platform.front.saved_state import SavedState
from rucket_platform.front.steering import Steering
from tests.support.async_servers import close_server
from tests.support.polling import wait_until_async
from tests.support.server import free_ports

_HOST = "127.0.0.1"


class ScriptedRegion:
    """Responds to each request with its name. A request for `/slow` waits for `may_respond`."""

    def __init__(self, name):
        self.name = name
        self.is_ready = self.has_writes = True
        self.is_old = False
        self.degraded = ""
        self.lacks_writes_of = set()
        self.port = 0
        self.paths = []
        self.check_count = self.probe_count = 0
        self.may_respond = asyncio.Event()
        self.before_confirming = None

    async def serve(self, reader, writer):
        with closing(writer), suppress(OSError, asyncio.IncompleteReadError):
            while True:
                status = await self._status((await reader.readuntil(b"\r\n\r\n")).split()[1])
                header = "" if self.is_old else f"x-rucket-region: {self.name}\r\n"
                header += f"x-rucket-degraded: {self.degraded}\r\n" if self.degraded else ""
                head = f"HTTP/1.1 {status} X\r\n{header}content-length: 2\r\n\r\n"
                writer.write((head + self.name).encode())

    async def _status(self, path):
        if path.endswith(b"/ready"):
            self.probe_count += 1
            return 200 if self.is_ready else 503
        if b"/caught-up" in path:
            self.check_count += 1
            if self.before_confirming is not None:
                await self.before_confirming()
            is_behind = any(name.encode() in path.split(b"=")[1] for name in self.lacks_writes_of)
            return 404 if self.is_old else 200 if self.has_writes and not is_behind else 503
        self.paths.append(path.decode())
        if path == b"/slow":
            await self.may_respond.wait()
        return 200


class Client:
    """One connection. The load balancer cannot follow an opaque one, as if it used TLS."""

    def __init__(self, reader, writer, *, is_opaque):
        self._reader, self.writer = reader, writer
        self._method = "\x16" if is_opaque else "GET"

    def send(self, path="/"):
        self.writer.write(f"{self._method} {path} HTTP/1.1\r\n\r\n".encode())

    async def receive(self):
        """Returns the name of the region that responds, or `closed`."""
        try:
            await self._reader.readuntil(b"\r\n\r\n")
            return (await self._reader.readexactly(2)).decode()
        except OSError, asyncio.IncompleteReadError:
            return "closed"

    async def get(self):
        self.send()
        return await self.receive()


class Lab:
    def __init__(self, directory, names):
        self.regions = [ScriptedRegion(name) for name in names]
        self.eu, self.us = self.regions[:2]
        self.directory = directory
        self.clients = []
        self.port = self.listener = None

    @asynccontextmanager
    async def front(self, return_after_s=None):
        nodes = {it.name: Node(f"http://{_HOST}:{it.port}", _HOST, it.port) for it in self.regions}
        regions = Regions([Region(name, (node,)) for name, node in nodes.items()], return_after_s)
        self.listener, checker = Listener(regions, 100), HealthChecker(regions, 0.02)
        (self.port,) = free_ports(1)
        with closing(SavedState(self.directory)) as saved:
            steering = Steering(regions, self.listener, saved)
            await steering.start(checker.check)
            await self.listener.open(_HOST, self.port)
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(each.run()) for each in (checker, steering)]
                try:
                    yield
                finally:
                    for task in tasks:
                        task.cancel()
                    await self.listener.close(0)

    @property
    def routing(self):
        return read_routing(self.directory)

    async def connect(self, *, is_opaque=False):
        streams = await asyncio.open_connection(_HOST, self.port)
        self.clients.append(Client(*streams, is_opaque=is_opaque))
        return self.clients[-1]

    async def slow_request(self, region, *, is_opaque=False):
        client = await self.connect(is_opaque=is_opaque)
        client.send("/slow")
        await wait_until_async(lambda: "/slow" in region.paths)
        return client

    async def fail_over(self):
        self.eu.is_ready = False
        await self.await_region("us")

    async def await_region(self, name):
        await wait_until_async(lambda: self.routing.active == name)

    async def await_waiting(self, reason):
        await wait_until_async(lambda: reason in self.routing.waiting)

    async def await_hold(self):
        await wait_until_async(lambda: not self.listener._gate.is_open.is_set())

    def pin(self, region, **options):
        request = PinRequest(region, 30.0, **options)
        return asyncio.create_task(asyncio.to_thread(send_request, self.directory, request))


@asynccontextmanager
async def scripted_lab(directory, names=("eu", "us")):
    lab, servers = Lab(directory, names), []
    for region in lab.regions:
        servers.append(await asyncio.start_server(region.serve, _HOST, 0))
        region.port = servers[-1].sockets[0].getsockname()[1]
    try:
        yield lab
    finally:
        for region in lab.regions:
            region.may_respond.set()
        for client in lab.clients:
            client.writer.close()
        for server in servers:
            await close_server(server)
