"""The checksum of the root key is useless to anyone who lacks the shared key."""

from rucket.service.context import ConfiguredUser, ServiceSettings
from rucket.service.identity.root_key import root_key_checksum


def checksum(root_secret, shared_key):
    root = ConfiguredUser(
        name="root",
        canonical_id="id",
        display_name="root",
        email="",
        access_key_id="key",
        secret_access_key=root_secret,
        is_root=True,
    )
    settings = ServiceSettings("eu", (root,), bytes(32), "1", "node", 0)
    return root_key_checksum(settings, shared_key)


def test_the_checksum_depends_on_the_root_key_and_on_the_shared_key():
    assert checksum("secret", b"shared") == checksum("secret", b"shared")
    assert checksum("secret", b"shared") != checksum("other", b"shared")
    assert checksum("secret", b"shared") != checksum("secret", b"other")


def test_a_server_without_a_shared_key_reports_no_checksum():
    assert checksum("secret", b"") == b""
