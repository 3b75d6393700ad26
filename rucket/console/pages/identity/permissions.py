"""Manages and simulates the policies of users, groups and roles."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import unquote

from rucket.console.api import ApiError, optional
from rucket.console.inputs import parse_place
from rucket.console.page import FormError
from rucket.console.pages.identity.kinds import (
    all_records,
    attempt,
    entity_name,
    record_of,
    require_unchanged_details,
)
from rucket.console.policy_text import for_editing, submitted_policy
from rucket.console.revisions import require_revision, revision_of
from rucket.console.simulation import (
    describe_client,
    describe_request,
    parse_action,
    simulate_request,
)
from rucket.policy.actions import ACTIONS

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page
    from rucket.console.pages.identity.kinds import EntityKind, Record


async def attached_policies(page: Page, kind: EntityKind, name: str) -> list[Record]:
    """Returns the managed policies that are attached to an entity."""
    action = f"ListAttached{kind.title}Policies"
    return await all_records(page, action, "AttachedPolicies", **kind.selector(name))


async def inline_policies(page: Page, kind: EntityKind, name: str) -> list[str]:
    """Returns the names of an entity's inline policies."""
    names = await all_records(
        page, f"List{kind.title}Policies", "PolicyNames", **kind.selector(name)
    )
    return [each[""] for each in names]


async def _chosen_arn(page: Page) -> str:
    arn: str = (await page.form()).get("choice", "").strip()
    if not arn:
        raise FormError("Choose a policy.")
    return arn


async def attach(kind: EntityKind, page: Page) -> Response:
    """Attaches a managed policy."""
    name, arn = entity_name(page), await _chosen_arn(page)
    await page.api.iam(f"Attach{kind.title}Policy", PolicyArn=arn, **kind.selector(name))
    return page.redirect(kind.url(page, name), toast=f"Attached {arn.rpartition('/')[2]}.")


async def detach(kind: EntityKind, page: Page) -> Response:
    """Detaches a managed policy."""
    name, arn = entity_name(page), page.query.get("arn", "")
    await page.api.iam(f"Detach{kind.title}Policy", PolicyArn=arn, **kind.selector(name))
    return page.redirect(kind.url(page, name), toast=f"Detached {arn.rpartition('/')[2]}.")


async def set_boundary(kind: EntityKind, page: Page) -> Response:
    """Sets the permissions boundary."""
    name, arn = entity_name(page), await _chosen_arn(page)
    await require_unchanged_details(page, kind, (await page.form()).get("revision", ""))
    action = f"Put{kind.title}PermissionsBoundary"
    await page.api.iam(action, PermissionsBoundary=arn, **kind.selector(name))
    return page.redirect(kind.url(page, name), toast="Set the permissions boundary.")


async def remove_boundary(kind: EntityKind, page: Page) -> Response:
    """Removes the permissions boundary."""
    name = entity_name(page)
    await page.api.iam(f"Delete{kind.title}PermissionsBoundary", **kind.selector(name))
    return page.redirect(kind.url(page, name), toast="Removed the permissions boundary.")


async def _inline_text(page: Page, kind: EntityKind, policy: str) -> str:
    selector = kind.selector(entity_name(page))
    result = await page.api.iam(f"Get{kind.title}Policy", PolicyName=policy, **selector)
    return for_editing(unquote(result.findtext("PolicyDocument", "")))


async def show_inline(kind: EntityKind, page: Page) -> Response:
    """Shows the editor for a new or an existing inline policy."""
    name, policy = entity_name(page), page.query.get("policy", "")
    text = await _inline_text(page, kind, policy) if policy else ""
    return page.render(
        "identity/inline.html",
        kind=kind,
        name=name,
        policy=policy,
        text=text,
        revision=revision_of(text),
    )


async def save_inline(kind: EntityKind, page: Page) -> Response:
    """Stores an inline policy. A new policy is rejected if its name is already in use."""
    name, form = entity_name(page), await page.form()
    text, policy = submitted_policy(form.get("policy", "")), page.query.get("policy", "")
    if policy:
        require_revision(await _inline_text(page, kind, policy), form.get("revision", ""))
    else:
        policy = form.get("name", "").strip()
        if (await attempt(optional(_inline_text(page, kind, policy), "NoSuchEntity"))).value:
            raise FormError(
                f"This {kind.noun} already has a policy named {policy}. Choose another name."
            )
    await page.api.iam(
        f"Put{kind.title}Policy", PolicyName=policy, PolicyDocument=text, **kind.selector(name)
    )
    return page.redirect(kind.url(page, name), toast=f"Saved the policy {policy}.")


async def delete_inline(kind: EntityKind, page: Page) -> Response:
    """Deletes an inline policy."""
    name, policy = entity_name(page), page.query.get("policy", "")
    await page.api.iam(f"Delete{kind.title}Policy", PolicyName=policy, **kind.selector(name))
    return page.redirect(kind.url(page, name), toast=f"Deleted the policy {policy}.")


async def simulate(page: Page) -> Response:
    """Evaluates a request of a user, group or role, including the bucket's policy and ACLs."""
    form = await page.form()
    action, arn = parse_action(form.get("action", "")), form.get("arn", "")
    resource, gap = form.get("resource", "").strip() or "*", ""
    client = describe_client(form)
    if action in ACTIONS and resource == "*":
        gap = "you entered no bucket or object"
    elif action in ACTIONS:
        bucket, path = parse_place(resource, "resource", page.s3_url)
        request = describe_request(action, bucket, path, "resource") | client
        resource = f"arn:aws:s3:::{bucket}/{request.get('key', '')}".removesuffix("/")
        try:
            if action != "s3:CreateBucket":
                result = await simulate_request(page, request, arn)
                return page.render("simulation.html", result=result, request=request)
        except ApiError as error:
            if error.code == "NoSuchBucket":
                raise FormError(f"There is no bucket named {bucket}.", "resource") from error
            if error.code != "AccessDenied":
                raise
            gap = f"you cannot test the policy and the ACLs of the bucket {bucket}"
    elif resource != "*" and not resource.startswith("arn:"):
        raise FormError(f"For the action {action}, enter an ARN or nothing.", "resource")
    values = {
        "aws:SourceIp": client["source_ip"],
        "aws:SecureTransport": client["secure_transport"],
    }
    evaluation = await page.api.iam(
        "SimulatePrincipalPolicy",
        PolicySourceArn=arn,
        ActionNames=[action],
        ResourceArns=[resource],
        ContextEntries=[
            {"ContextKeyName": name, "ContextKeyValues": [value]} for name, value in values.items()
        ],
    )
    if missing := [key.text or "" for key in evaluation.iterfind(".//MissingContextValues/member")]:
        gap = gap or f"the policies also test {', '.join(missing)}"
    return page.render("identity/simulation.html", result=record_of(evaluation), gap=gap)
