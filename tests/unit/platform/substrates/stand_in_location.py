"""The program and the address of the server that replaces Rucket in substrate tests."""

from pathlib import Path

SERVER = Path(__file__).with_name("stand_in_server.py")
LOOPBACK = "127.0.0.1"
