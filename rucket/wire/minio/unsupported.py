"""Explains each unsupported part of MinIO's API and names its replacement in Rucket."""

from __future__ import annotations

import re
from http import HTTPStatus
from typing import Final

from rucket.wire.minio.errors import MinioError

_NAME_LENGTH_MAX: Final = 100
_METRICS: Final = "Scrape /metrics on the port in the setting metrics.port"

_REPLACEMENTS: Final = (
    (
        r"idp-config/ldap|idp/ldap|revoke-tokens/ldap",
        "LDAP (`mc idp ldap`)",
        "Connect the directory to an OpenID Connect provider, and use `rucket login`",
    ),
    (
        r"idp-config|idp/openid|revoke-tokens",
        "`mc idp`",
        "Register the provider with `aws iam create-open-id-connect-provider`",
    ),
    (
        r"([a-z]+-)?config",
        "`mc admin config`",
        "Edit Rucket's settings file or environment variables, and restart `rucket serve`",
    ),
    (
        r"service",
        "`mc admin service`",
        "Check `rucket cluster ok-to-stop`, and restart the server with your service manager",
    ),
    (
        r"update$",
        "`mc admin update`",
        "Install the new release on each node, and run `rucket cluster finish-upgrade`",
    ),
    (
        r"(background-)?heal(/|$)",
        "`mc admin heal`",
        (
            "Repair is automatic. Monitor it with `rucket admin job list` and `rucket cluster "
            "status`"
        ),
    ),
    (r"pools", "`mc admin decommission`", "Use `rucket cluster remove-node`"),
    (r"rebalance", "`mc admin rebalance`", "Use `rucket cluster rebalance`"),
    (r"site-replication", "`mc admin replicate`", "Use `rucket geo join` and `rucket geo status`"),
    (
        r"[a-z]+-remote-targets?|replication|bandwidth",
        "the remote targets of `mc replicate`",
        "Add the target to the settings, and use `aws s3api put-bucket-replication`",
    ),
    (
        r"kms",
        "`mc admin kms`",
        "Configure keys in the [storage.encryption] section of the settings",
    ),
    (
        r"tier",
        "`mc ilm tier`",
        "Add lifecycle transitions to Rucket's own storage classes with `mc ilm rule add`",
    ),
    (r"[a-z]+-jobs?", "`mc batch`", "Use `mc mirror`, bucket replication or lifecycle rules"),
    (r"export-", "`mc admin cluster export`", "Use `rucket backup`"),
    (r"import-", "`mc admin cluster import`", "Use `rucket import settings`"),
    (r"v2/metrics|metrics/|prometheus", "MinIO's metrics (`mc admin prometheus`)", _METRICS),
    (
        r"metrics|top/",
        "`mc admin scanner`, `mc admin top` and `mc support top`",
        f"Use `rucket admin job list`. {_METRICS}",
    ),
    (r"trace", "`mc admin trace`", "Enable the audit log or the setting logging.log_requests"),
    (r"log$", "`mc admin logs`", "Read the output of `rucket serve`, for example with journalctl"),
    (
        r"temporary-account-info",
        "the inspection of sessions (`mc admin user sts`), because it does not store them",
        "Use `aws sts get-caller-identity` or `rucket admin session revoke`",
    ),
    (r"storageinfo", "MinIO's storage information", "Use `rucket admin device list`"),
    (
        r"healthinfo|obdinfo|profil|speedtest|inspect-data|force-unlock|license",
        "`mc support` and `mc license`",
        "Use `rucket cluster status`, `rucket verify` and `rucket inspect`",
    ),
)
"""The unsupported features. Each entry has a path prefix, a feature name and an alternative."""


def unsupported_error(name: str) -> MinioError:
    """Builds the error for an unsupported request.

    `name` is the request path, relative to ``/minio/admin/v3/`` or to ``/minio/``.
    """
    feature = f"the MinIO request {name[:_NAME_LENGTH_MAX]!r}"
    advice = "Run `rucket admin --help` to see Rucket's own commands"
    for pattern, *replacement in _REPLACEMENTS:
        if re.match(pattern, name):
            feature, advice = replacement
            break
    message = f"Rucket does not support {feature}. {advice}"
    return MinioError("NotImplemented", message, HTTPStatus.NOT_IMPLEMENTED)
