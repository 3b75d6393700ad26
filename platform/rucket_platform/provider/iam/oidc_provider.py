"""An OpenID Connect provider in the root account.

OIDC providers have no IAM path, so a stack uses a tag to mark the providers that it creates.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket_platform.provider.iam.attributes import (
    apply_tags,
    tag_list,
    tags_of,
)
from rucket_platform.provider.iam.record import IamRecordKind
from rucket_platform.topology import OWNER_TAG

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.clients.iam import IamClient
    from rucket_platform.provider.properties import Properties

_OWNER_TAGS = {OWNER_TAG: "true"}


class OidcProviderKind(IamRecordKind):
    """OIDC providers, identified by their issuer URLs."""

    title, key, name_field = "OIDC provider", "url", "Url"
    inputs: Mapping[str, bool] = {
        "url": True,
        "client_ids": False,
        "thumbprints": False,
        "tags": False,
    }

    def _is_managed(self, record: Mapping[str, Any]) -> bool:
        return OWNER_TAG in tags_of(record)

    def _find(self, iam: IamClient, name: str) -> Properties | None:
        arn = f"arn:aws:iam::{iam.account_id}:oidc-provider/{name.partition('://')[2]}"
        found = iam.call_if_exists("get_open_id_connect_provider", OpenIDConnectProviderArn=arn)
        if found is None:
            return None
        # IAM omits the scheme if it is HTTPS.
        url = found["Url"] if found["Url"].startswith("http://") else f"https://{found['Url']}"
        return {**found, "Arn": arn, "Url": url}

    def _create(self, iam: IamClient, inputs: Properties) -> Properties:
        url = inputs["url"]
        created = iam.call("create_open_id_connect_provider", Url=url, Tags=tag_list(_OWNER_TAGS))
        return {
            "Arn": created["OpenIDConnectProviderArn"],
            "Url": url,
            "Tags": tag_list(_OWNER_TAGS),
        }

    def _observe(self, iam: IamClient, record: Properties, inputs: Properties) -> Properties:
        del iam, inputs
        return {
            "client_ids": sorted(record["ClientIDList"]),
            "thumbprints": sorted(record["ThumbprintList"]),
            "tags": {key: value for key, value in tags_of(record).items() if key != OWNER_TAG},
        }

    def _apply(self, iam: IamClient, record: Properties, inputs: Properties) -> None:
        target = {"OpenIDConnectProviderArn": record["Arn"]}
        current, desired = {*record.get("ClientIDList", ())}, {*inputs.get("client_ids", ())}
        for each in sorted(current - desired):
            iam.call("remove_client_id_from_open_id_connect_provider", ClientID=each, **target)
        for each in sorted(desired - current):
            iam.call("add_client_id_to_open_id_connect_provider", ClientID=each, **target)
        thumbprints = inputs.get("thumbprints", [])
        iam.call("update_open_id_connect_provider_thumbprint", ThumbprintList=thumbprints, **target)
        tags = {**inputs.get("tags", {}), **_OWNER_TAGS}
        apply_tags(iam, "open_id_connect_provider", tags_of(record), tags, **target)

    def _delete(self, iam: IamClient, record: Properties) -> None:
        iam.call_if_exists(
            "delete_open_id_connect_provider", OpenIDConnectProviderArn=record["Arn"]
        )
