"""What settings are valid, and what they mean where nothing is said."""

from typing import Any

import pytest
from pydantic import ValidationError

from rucket.config.settings import Settings, canonical_id_of

USER = {"name": "alice", "access_key": "ALICEKEY", "secret_key": "alices-own-secret"}
OWN = {"access_key": "ROOTKEY", "secret_key": "roots-own-secret"}


def settings(**sections: dict[str, Any]) -> Settings:
    return Settings(**sections)  # type: ignore[arg-type]


def refusal(**sections: dict[str, Any]) -> str:
    with pytest.raises(ValidationError) as caught:
        settings(**sections)
    return str(caught.value)


def test_defaults_are_safe() -> None:
    """Out of the box a server is reached from its own machine alone."""
    defaults = settings()

    assert defaults.server.bind_address.is_loopback
    assert defaults.server.endpoint == "http://127.0.0.1:9000"
    assert defaults.metrics_address.is_loopback
    assert defaults.metrics_address.port == 9001
    assert defaults.server.workers >= 1
    assert defaults.storage.data_dir.is_absolute()


@pytest.mark.parametrize(
    ("given", "meant"),
    [
        ("", ""),
        ("https://S3.example.com/", "https://s3.example.com"),
        ("https://s3.example.com:443", "https://s3.example.com"),
        ("http://[::1]:9000", "http://[::1]:9000"),
    ],
)
def test_the_public_address_is_as_clients_have_it(given: str, meant: str) -> None:
    """Compared with their Host header, which has no default port."""
    assert settings(server={"public_url": given}).server.public_url == meant


@pytest.mark.parametrize(("s3_port", "port"), [(9000, 9001), (9555, 9556), (65535, 65534)])
def test_metrics_have_the_port_next_to_s3(s3_port: int, port: int) -> None:
    """So that a second server on a machine only needs an address of its own."""
    server = {"bind": f"127.0.0.1:{s3_port}"}

    assert settings(server=server).metrics_address.port == port
    assert settings(server=server, metrics={"port": 7000}).metrics_address.port == 7000


@pytest.mark.parametrize("bind", ["0.0.0.0:9000", "[::]:9000", "10.0.0.1:9000"])
def test_published_credentials_stay_on_this_machine(bind: str) -> None:
    """Changing only the access key is not enough."""
    auth = {"access_key": "mine", "secret_key": "rucket123"}

    assert "auth.secret_key is short or publicly known" in refusal(server={"bind": bind}, auth=auth)
    assert settings(server={"bind": bind}, auth=OWN).server.bind == bind


@pytest.mark.parametrize(
    ("section", "values", "reason"),
    [
        ("server", {"region": "US East"}, "not a region name"),
        ("server", {"domains": ["http://s3.example.com"]}, "not a domain name"),
        ("server", {"custom_domains": ["*.example.com"]}, "not a domain name"),
        ("server", {"custom_domains": ["s3.localhost"]}, "in both domains and custom_domains"),
        ("server", {"public_url": "s3.example.com"}, "not a server URL"),
        ("server", {"public_url": "https://s3.example.com/a"}, "not a server URL"),
        ("server", {"public_url": "https://a:b@s3.example.com"}, "not a server URL"),
        ("server", {"public_url": "https://s3.example.com:https"}, "Port could not be cast"),
        ("server", {"public_url": "https://s3.example.com:0"}, "not a server URL"),
        ("server", {"workers": 0}, "greater than or equal to 1"),
        ("server", {"tls_cert": "cert.pem"}, "tls_key is missing"),
        ("server", {"tls_key": "key.pem"}, "tls_cert is missing"),
        ("metrics", {"port": 9000}, "both use port 9000"),
        ("auth", {"secret_key": ""}, "must be between 1 and 128"),
        ("auth", {"secret_key": "s" * 129}, "must be between 1 and 128"),
        ("auth", {"secret_key": " begins-blank"}, "without a leading or trailing space"),
        ("auth", {"secret_key": "ends-blank "}, "without a leading or trailing space"),
        ("auth", {"secret_key": "schlüsselbund"}, "printable ASCII"),
        ("auth", {"access_key": "a/b"}, "not a valid access key"),
        ("auth", {"sealing_key": "ab" * 31}, "64 hexadecimal digits"),
        ("auth", {"users": [{**USER, "canonical_id": "xyz"}]}, "64 hexadecimal digits"),
        ("auth", {"users": [{**USER, "name": "al ice"}]}, "not a valid user name"),
        ("auth", {"users": [{**USER, "email": "alice"}]}, "not an e-mail address"),
        ("storage", {"data_dir": "/srv/donn\udce9es"}, "is not valid UTF-8"),
        ("storage", {"wal": {"segment_size_bytes": 1}}, "greater than or equal to"),
        ("storage", {"scrub": {"cycle_days": 0}}, "greater than 0"),
        ("storage", {"scrub": {"max_bytes_per_s": 1}}, "greater than or equal to"),
        ("metrics", {"port": 0}, "greater than or equal to 1"),
        ("cluster", {"levels": {"STANDRAD": "local"}}, "'STANDRAD' is not a storage class"),
        ("logging", {"level": "loud"}, "'debug', 'info', 'warning' or 'error'"),
    ],
)
def test_wrong_values_are_refused(section: str, values: dict[str, Any], reason: str) -> None:
    """Each with a reason."""
    assert reason in refusal(**{section: values})


@pytest.mark.parametrize(
    ("other", "what"),
    [
        ({"name": "alice", "access_key": "BOBKEY"}, "name: 'alice'"),
        ({"name": "bob", "access_key": "ALICEKEY"}, "access_key: 'ALICEKEY'"),
        ({"name": "bob", "access_key": "rucket"}, "access_key: 'rucket'"),
        ({"name": "root", "access_key": "BOBKEY"}, "name: 'root'"),
        (
            {"name": "bob", "access_key": "BOBKEY", "canonical_id": canonical_id_of("alice")},
            "canonical_id",
        ),
        ({"name": "bob", "access_key": "BOBKEY", "email": "a@example.com"}, "email"),
    ],
    ids=["name", "access-key", "root-access-key", "root-name", "canonical-id", "email"],
)
def test_users_are_distinct(other: dict[str, str], what: str) -> None:
    """From each other, and from the root user."""
    users = [{**USER, "email": "a@example.com"}, {"secret_key": "12345678", **other}]

    assert f"two users have the same {what}" in refusal(auth={"users": users})


def test_canonical_ids_stay_the_same() -> None:
    """Buckets belong to them: a user without one has the same at every start and on every node."""
    root, alice = settings(auth={"users": [USER]}).auth.configured_users()

    assert root.is_root
    assert not alice.is_root
    assert alice.display_name == "alice"
    assert alice.canonical_id == "da6f9253106b81d28ca0ea96b85f4a13ecc1ee8f4f5944ffd550f14df76e7c56"


def test_secrets_are_not_shown() -> None:
    """Neither by repr nor by an ordinary dump, nor in the message about a wrong one."""
    shown = settings(auth={**OWN, "users": [USER], "sealing_key": "ab" * 32})

    for text in (repr(shown), str(shown), shown.model_dump_json()):
        assert "own-secret" not in text
        assert "abab" not in text
    assert "seven77" not in refusal(auth={"secret_key": "seven77 "})
    assert "a/b" not in refusal(auth={"access_key": "a/b"})
