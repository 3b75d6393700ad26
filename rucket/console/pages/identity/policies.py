"""The pages for managed policies and their versions."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final
from urllib.parse import unquote

from rucket.console.api import ApiError
from rucket.console.page import FormError
from rucket.console.pages.identity.kinds import (
    GROUP,
    POLICY,
    ROLE,
    USER,
    all_records,
    attempt,
    entity_name,
    record_of,
    records_in,
)
from rucket.console.pages.identity.listing import PAGE_SIZE
from rucket.console.policy_text import for_editing, submitted_policy
from rucket.console.revisions import require_revision, revision_of

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page
    from rucket.console.pages.identity.kinds import Record

_VERSIONS_MAX: Final = 5


async def _versions(page: Page, arn: str) -> list[Record]:
    """Returns the versions of a policy, newest first."""
    return await all_records(page, "ListPolicyVersions", "Versions", PolicyArn=arn)


async def _document(page: Page, arn: str, version: str) -> str:
    result = await page.api.iam("GetPolicyVersion", PolicyArn=arn, VersionId=version)
    return for_editing(unquote(result.findtext(".//Document", "")))


async def _get_policy(page: Page, arn: str) -> Record:
    return record_of(await page.api.iam("GetPolicy", PolicyArn=arn))


async def show_policy(page: Page) -> Response:
    """Shows a policy, its versions and the entities that use it."""
    arn = entity_name(page)
    record = await _get_policy(page, arn)
    version = page.query.get("version") or record["DefaultVersionId"]
    marker = page.query.get("marker")
    entities, error = await attempt(
        page.api.iam("ListEntitiesForPolicy", PolicyArn=arn, Marker=marker, MaxItems=PAGE_SIZE)
    )
    next_marker = None if entities is None else entities.findtext("Marker")
    return page.render(
        "identity/policy.html",
        kind=POLICY,
        name=arn,
        record=record,
        is_built_in=arn.startswith("arn:aws:iam::aws:"),
        version=version,
        document=await attempt(_document(page, arn, version)),
        versions=await attempt(_versions(page, arn)),
        holders=[
            (kind, each[f"{kind.title}Name"])
            for kind in (USER, GROUP, ROLE)
            for each in ([] if entities is None else records_in(entities, f"Policy{kind.plural}"))
        ],
        holders_error=error,
        next_url=next_marker and page.url(f"{POLICY.path}/detail", name=arn, marker=next_marker),
        first_url=POLICY.url(page, arn) if marker else "",
    )


async def show_policy_form(page: Page) -> Response:
    """Shows the form for a new policy, or for a new version of the policy named in the query."""
    arn, record, text, oldest = page.query.get("name", ""), {}, "", ""
    if arn:
        record = await _get_policy(page, arn)
        text = await _document(page, arn, record["DefaultVersionId"])
        versions = (await attempt(_versions(page, arn))).value or []
        if len(versions) >= _VERSIONS_MAX:
            oldest = [each["VersionId"] for each in versions if each["IsDefaultVersion"] != "true"][
                -1
            ]
    return page.render(
        "identity/policy_form.html",
        kind=POLICY,
        name=arn,
        record=record,
        text=text,
        oldest=oldest,
        revision=revision_of(record.get("DefaultVersionId", "")),
    )


async def save_policy(page: Page) -> Response:
    """Creates a policy, or makes the submitted document the policy's default version."""
    form, arn = await page.form(), page.query.get("name", "")
    text = submitted_policy(form.get("policy", ""))
    if not arn:
        created = await page.api.iam(
            "CreatePolicy",
            PolicyName=form.get("name", "").strip(),
            Description=form.get("description") or None,
            PolicyDocument=text,
        )
        arn = created.findtext("Policy/Arn", "")
        return page.redirect(POLICY.url(page, arn), toast="Created the policy.")
    require_revision((await _get_policy(page, arn))["DefaultVersionId"], form.get("revision", ""))
    version = {"PolicyArn": arn, "PolicyDocument": text, "SetAsDefault": "true"}
    try:
        await page.api.iam("CreatePolicyVersion", **version)
    except ApiError as error:
        # The old version is deleted only after the new document has passed all other checks.
        if "VersionsPerPolicy" not in error.message or not form.get("oldest"):
            raise
        await page.api.iam("DeletePolicyVersion", PolicyArn=arn, VersionId=form.get("oldest"))
        await page.api.iam("CreatePolicyVersion", **version)
    return page.redirect(POLICY.url(page, arn), toast="Saved a new version of the policy.")


async def activate_version(page: Page) -> Response:
    """Makes a version the default."""
    arn, version = entity_name(page), page.query.get("version", "")
    await page.api.iam("SetDefaultPolicyVersion", PolicyArn=arn, VersionId=version)
    return page.redirect(POLICY.url(page, arn), toast=f"Version {version} is now in effect.")


async def delete_version(page: Page) -> Response:
    """Deletes a version that is not the default."""
    arn, version = entity_name(page), page.query.get("version", "")
    await page.api.iam("DeletePolicyVersion", PolicyArn=arn, VersionId=version)
    return page.redirect(POLICY.url(page, arn), toast=f"Deleted version {version}.")


async def delete_policy(page: Page) -> Response:
    """Deletes an unused policy with all its versions."""
    arn = entity_name(page)
    try:
        await page.api.iam("DeletePolicy", PolicyArn=arn)
    except ApiError as error:
        if error.code != "DeleteConflict":
            raise
        record = await _get_policy(page, arn)
        if record["AttachmentCount"] != "0" or record["PermissionsBoundaryUsageCount"] != "0":
            raise FormError(
                "This policy is still in use. Detach it from all users, groups and roles first."
            ) from error
        for each in await _versions(page, arn):
            if each["IsDefaultVersion"] != "true":
                await page.api.iam(
                    "DeletePolicyVersion", PolicyArn=arn, VersionId=each["VersionId"]
                )
        await page.api.iam("DeletePolicy", PolicyArn=arn)
    return page.redirect(page.url(POLICY.path), toast="Deleted the policy.")
