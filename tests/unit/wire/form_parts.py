"""The parts of an HTML form upload."""

from __future__ import annotations

HEADERS = {"content-type": "multipart/form-data; boundary=B"}
FILE = b'--B\r\nContent-Disposition: form-data; name="file"; filename="f"\r\n\r\nbytes\r\n--B--\r\n'


def field(name: str, value: str) -> bytes:
    """A field of a form."""
    return (
        f'--B\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n'.encode()
        + value.encode()
        + b"\r\n"
    )
