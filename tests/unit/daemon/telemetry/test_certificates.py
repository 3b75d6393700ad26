"""Expiring certificates give a metric, a problem and a log line."""

from __future__ import annotations

import datetime as dt

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from rucket.config.settings import Settings
from rucket.daemon.telemetry.certificates import CertificateWatch, certificate_files
from rucket.net.certificate_dates import chain_expiry_s, trust_expiry_s
from rucket.observe.problems.problem_watch import MonitorState, ProblemMonitor
from rucket.observe.problems.readings import Readings
from tests.unit.fakes import FakeClock

DAY_S = 86_400
NOW_S = 1_800_000_000
KEY = Ed25519PrivateKey.generate()
PEM = serialization.Encoding.PEM


def _pem(days, name="a", key=KEY):
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    start, end = (dt.datetime.fromtimestamp(NOW_S + it * DAY_S, dt.UTC) for it in (-400, days))
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), 1, start, end)
    return builder.sign(key, None).public_bytes(PEM)


class _Watched:
    def __init__(self, directory, days, **sections):
        self.file, key = directory / "cert.pem", directory / "key.pem"
        self.file.write_bytes(_pem(days))
        key.write_bytes(
            KEY.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        )
        self.clock = FakeClock()
        self.clock.now_ms = NOW_S * 1000
        settings = Settings(server={"tls_cert": self.file, "tls_key": key}, **sections)
        self.watch = CertificateWatch(settings, self.clock)

    def problems(self):
        self.watch.check()
        readings = Readings.collect([self.watch._metrics._expiry])
        found = ProblemMonitor("n", 1, MonitorState(0)).evaluate(readings, self.clock.now_ms)
        return [each.name for each in found if "Certificate" in each.name]


@pytest.mark.parametrize(
    ("days", "expected"),
    [(15, []), (13, ["RucketCertificateExpiring"]), (-1, ["RucketCertificateExpired"])],
)
def test_a_certificate_is_a_problem_from_two_weeks_before_it_expires(
    tmp_path, caplog, days, expected
):
    assert _Watched(tmp_path, days).problems() == expected
    assert ("server.tls_cert" in caplog.text) == bool(expected)


def test_the_warning_is_repeated_daily(tmp_path, caplog):
    watched = _Watched(tmp_path, 10)

    for _ in range(4):
        watched.watch.check()
        watched.clock.now_ms += DAY_S * 500

    assert caplog.text.count("expires on") == 2


def test_only_a_renewal_that_the_server_can_load_ends_the_problem(tmp_path):
    watched = _Watched(tmp_path, 1)
    assert watched.problems()

    for unusable in (b"half a file", _pem(90, key=Ed25519PrivateKey.generate())):
        watched.file.write_bytes(unusable)
        assert watched.problems()

    watched.file.write_bytes(_pem(90))
    assert not watched.problems()


def test_a_ca_file_stays_a_problem_until_the_server_restarts(tmp_path):
    ca_file = tmp_path / "ca.pem"
    ca_file.write_bytes(_pem(1))
    watched = _Watched(tmp_path, 90, backup={"ca_file": ca_file})
    assert watched.problems()

    ca_file.write_bytes(_pem(90))

    assert watched.problems()
    assert not _Watched(tmp_path, 90, backup={"ca_file": ca_file}).problems()


def test_the_files_of_lists_and_of_the_database_url_are_found():
    target = {"url": "https://127.0.0.1/", "ca_file": "/ca"}
    settings = Settings(
        notifications={
            "webhook": [{"name": "w", **target, "client_cert": "/c", "client_key": "/k"}]
        }
    )
    database = settings.database.model_copy(
        update={"url": "postgresql://db/x?sslrootcert=/root&sslcert=/own&sslkey=/key"}
    )

    found = certificate_files(settings.model_copy(update={"database": database}))

    assert {each.path: each.is_ca for each in found} == {
        "/ca": True,
        "/c": False,
        "/root": True,
        "/own": False,
    }


def test_a_chain_expires_with_its_first_certificate():
    assert chain_expiry_s(_pem(90) + _pem(5, "intermediate")) == NOW_S + 5 * DAY_S


@pytest.mark.parametrize(
    ("authorities", "days"),
    [
        ([(5, "a"), (90, "b")], 5),
        ([(5, "a"), (90, "a")], 90),
        ([(-5, "a"), (90, "b")], 90),
        ([(-5, "a")], -5),
        ([(days, str(days)) for days in range(1, 21)], 20),
    ],
)
def test_replaced_cas_and_public_bundles_cause_no_alert(authorities, days):
    pem = b"".join(_pem(*each) for each in authorities)

    assert trust_expiry_s(pem, NOW_S) == NOW_S + days * DAY_S
