"""A small DNS server on loopback, over UDP, that says what a test tells it to.

with dns_server() as dns:
    dns.announce("_rucket._tcp.store.test", {"node-1.store.test": ("127.0.0.1", 9002)})
"""

from __future__ import annotations

import socket
import threading
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import dns.flags
import dns.message
import dns.rcode
import dns.rrset

if TYPE_CHECKING:
    from collections.abc import Iterator


@dataclass
class DnsServer:
    """What it says.

    Attributes:
        port: on 127.0.0.1.
        records: texts of records by name (with the dot at its end) and kind.
        is_silent: whether nobody gets an answer.
        garbage: sent in place of an answer.
        asked: all names that were asked for.
    """

    port: int = 0
    records: dict[tuple[str, str], list[str]] = field(default_factory=dict)
    is_silent: bool = False
    garbage: bytes = b""
    asked: list[str] = field(default_factory=list)

    @property
    def address(self) -> str:
        """As `cluster.dns_server` has it."""
        return f"127.0.0.1:{self.port}"

    def announce(self, service: str, hosts: dict[str, tuple[str, int]]) -> None:
        """Has SRV records of a service lead to these hosts, and to no others."""
        records = {(f"{host}.", "A"): [address] for host, (address, _) in hosts.items()}
        service_records = [f"0 0 {port} {host}." for host, (_, port) in hosts.items()]
        self.records = {(f"{service}.", "SRV"): service_records, **records}

    def answer(self, question: bytes) -> bytes:
        """What is sent back; nothing if it is empty."""
        query = dns.message.from_wire(question)
        name, kind = query.question[0].name, query.question[0].rdtype
        self.asked.append(name.to_text())
        if self.is_silent or self.garbage:
            return self.garbage
        answer = dns.message.make_response(query)
        answer.flags |= dns.flags.AA | dns.flags.RA
        texts = self.records.get((name.to_text().lower(), dns.rdatatype.to_text(kind)), [])
        if texts:
            answer.answer.append(dns.rrset.from_text(name, 0, "IN", kind, *texts))
        elif name.to_text().lower() not in {known for known, _ in self.records}:
            answer.set_rcode(dns.rcode.NXDOMAIN)
        return answer.to_wire()


@contextmanager
def dns_server() -> Iterator[DnsServer]:
    """The server, until the end of the block."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as listening:
        listening.bind(("127.0.0.1", 0))
        server = DnsServer(listening.getsockname()[1])

        def serve() -> None:
            while True:
                question, client = listening.recvfrom(4096)
                if not question:
                    return
                if answer := server.answer(question):
                    listening.sendto(answer, client)

        thread = threading.Thread(target=serve, name="dns-server")
        thread.start()
        try:
            yield server
        finally:
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as last:
                last.sendto(b"", listening.getsockname())
            thread.join()
