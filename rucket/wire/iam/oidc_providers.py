"""The IAM operations on OpenID Connect providers. Nothing here contacts a provider."""

from __future__ import annotations

import re
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import InvalidInput, ValidationError
from rucket.service.identity import iam_records
from rucket.service.identity.iam_commits import commit_writes
from rucket.service.identity.iam_validation import CLIENT_ID, THUMBPRINT, validate_parameter
from rucket.state.iam import kinds, links
from rucket.state.iam.kinds import RecordType, values_of
from rucket.state.iam.lookups import NAME_LENGTH_MAX, client_ids_of, find_record, provider_url_of
from rucket.state.iam.quotas import THUMBPRINTS_MAX
from rucket.wire.iam.call import LIMIT_MAX, Operation
from rucket.wire.iam.records import date_of, delete_record
from rucket.wire.iam.subjects import authorized_subject, subject_of_record
from rucket.wire.iam.tags import authorize_creation, requested_tags, tag_writes, tags_element

if TYPE_CHECKING:
    from rucket.model.entities import EntityWrite
    from rucket.wire.iam.call import Call, Value

_PROVIDER: Final = RecordType.OIDC_PROVIDER
_ARN: Final = "OpenIDConnectProviderArn"
_URL: Final = re.compile(r"https?://([A-Za-z0-9._:\[\]-]+(/[!\"$->@-~]*)?)")
"""Matches an issuer URL, which must not contain user information, a query or a fragment."""


def _thumbprints(call: Call) -> list[str]:
    thumbprints = call.members("ThumbprintList")
    if len(thumbprints) > THUMBPRINTS_MAX:
        raise InvalidInput(f"ThumbprintList may have at most {THUMBPRINTS_MAX} members.")
    return [validate_parameter("ThumbprintList", each, THUMBPRINT) for each in thumbprints]


async def _create_provider(call: Call) -> Value:
    url = call.text("Url")
    match = _URL.fullmatch(url) if len(url) <= NAME_LENGTH_MAX[_PROVIDER] else None
    if match is None:
        raise ValidationError(
            "The Url parameter must be an HTTPS or HTTP URL of up to "
            f"{NAME_LENGTH_MAX[_PROVIDER]} characters, without a query."
        )
    client_ids = [
        validate_parameter("ClientIDList", each, CLIENT_ID) for each in call.members("ClientIDList")
    ]
    thumbprints, tags = _thumbprints(call), requested_tags(call, _PROVIDER)
    authorize_creation(call, _PROVIDER, f"{_PROVIDER}/{match[1]}", tags)

    def attribute_writes(provider_id: str) -> list[EntityWrite]:
        return [
            kinds.PROVIDER_URL.write(provider_id, url),
            kinds.THUMBPRINTS.write(provider_id, thumbprints),
            *(
                kinds.CLIENT_ID.write(provider_id, index, each)
                for index, each in enumerate(client_ids)
            ),
            *tag_writes(_PROVIDER, provider_id, tags),
        ]

    provider = await iam_records.create_record(
        call.context, call.requester, _PROVIDER, match[1], facts=attribute_writes
    )
    with call.context.index.snapshot() as snapshot:
        return {_ARN: provider.arn, **tags_element(snapshot, subject_of_record(provider))}


async def _get_provider(call: Call) -> Value:
    provider = authorized_subject(call, _PROVIDER)
    with call.context.index.snapshot() as snapshot:
        return {
            "Url": provider_url_of(snapshot, provider.id).removeprefix("https://"),
            "ClientIDList": [*client_ids_of(snapshot, provider.id)],
            "ThumbprintList": [*(kinds.THUMBPRINTS.get(snapshot, provider.id) or ())],
            "CreateDate": date_of(provider.record.created_hlc),
            **tags_element(snapshot, provider),
        }


async def _list_providers(call: Call) -> Value:
    call.authorize(f"{_PROVIDER}/")
    with call.context.index.snapshot() as snapshot:
        claims = links.names_after(snapshot, call.requester.account_id, _PROVIDER, "", LIMIT_MAX)
        providers = [find_record(snapshot, claim.owner_id) for claim in claims]
    return {"OpenIDConnectProviderList": [{"Arn": each.arn} for each in providers if each]}


async def _add_client_id(call: Call) -> Value:
    provider = authorized_subject(call, _PROVIDER)
    client_id = validate_parameter("ClientID", call.text("ClientID"), CLIENT_ID)
    with call.context.index.snapshot() as snapshot:
        positions = values_of(snapshot, kinds.CLIENT_ID, provider.id)
    position = positions.get(client_id, max(positions.values(), default=0) + 1)
    await commit_writes(call.context, kinds.CLIENT_ID.write(provider.id, position, client_id))
    return {}


async def _remove_client_id(call: Call) -> Value:
    provider = authorized_subject(call, _PROVIDER)
    client_id = validate_parameter("ClientID", call.text("ClientID"), CLIENT_ID)
    await commit_writes(call.context, kinds.CLIENT_ID.write(provider.id, None, client_id))
    return {}


async def _update_thumbprints(call: Call) -> Value:
    provider = authorized_subject(call, _PROVIDER)
    await commit_writes(call.context, kinds.THUMBPRINTS.write(provider.id, _thumbprints(call)))
    return {}


OPERATIONS: Final = {
    "AddClientIDToOpenIDConnectProvider": Operation(_add_client_id, f"{_ARN} ClientID"),
    "CreateOpenIDConnectProvider": Operation(
        _create_provider, "Url ClientIDList ThumbprintList Tags"
    ),
    "DeleteOpenIDConnectProvider": Operation(partial(delete_record, _PROVIDER), _ARN),
    "GetOpenIDConnectProvider": Operation(_get_provider, _ARN),
    "ListOpenIDConnectProviders": Operation(_list_providers, ""),
    "RemoveClientIDFromOpenIDConnectProvider": Operation(_remove_client_id, f"{_ARN} ClientID"),
    "UpdateOpenIDConnectProviderThumbprint": Operation(
        _update_thumbprints, f"{_ARN} ThumbprintList"
    ),
}
