"""The editor and the simulator for a bucket's policy."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.console.access import denied_by_policy
from rucket.console.api import ApiError
from rucket.console.confirmation import Confirmation, require_confirmation
from rucket.console.inputs import parse_path
from rucket.console.page import FormError
from rucket.console.pages.buckets.effects import (
    PUBLIC_ACCESS_OPTIONS,
    confirmation_for,
    enabled_blocks,
)
from rucket.console.pages.buckets.frame import if_allowed, redirect_after_save, render_setting
from rucket.console.pages.buckets.public_access import block_document
from rucket.console.pages.buckets.stored import POLICY, PUBLIC_ACCESS
from rucket.console.policy_text import compact, for_editing, submitted_policy
from rucket.console.simulation import (
    describe_client,
    describe_request,
    parse_action,
    simulate_request,
)
from rucket.model.errors import MalformedPolicy
from rucket.policy.bucket_policy import check_policy

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page
    from rucket.console.pages.buckets.stored import StoredConfiguration

_SIZE_BYTES_MAX: Final = 20 * 1024
_OWN_ACTIONS: Final = {
    "s3:GetBucketPolicy": "open this page",
    "s3:PutBucketPolicy": "change the policy",
    "s3:ListBucket": "list objects",
    "s3:GetObject": "download objects",
    "s3:PutObject": "upload objects",
}
_POLICY_BLOCKS: Final = frozenset({"BlockPublicPolicy", "RestrictPublicBuckets"})


async def show_policy(page: Page) -> Response:
    """Shows the policy."""
    stored, is_public = await POLICY.load(page), False
    if stored.text:
        status = page.api.s3("GET", page.params["bucket"], query={"policyStatus": ""})
        reply = await if_allowed(status)
        is_public = reply is not None and reply.xml.findtext("IsPublic", "").lower() == "true"
    text = for_editing(stored.text)
    return render_setting(page, "policy", "policy", stored=stored, text=text, is_public=is_public)


def _compact_if_too_large(text: str) -> str:
    """Strips the indentation from a policy that would otherwise be too large."""
    return text if len(text.encode()) <= _SIZE_BYTES_MAX else compact(text)


async def save_policy(page: Page) -> Response:
    """Replaces the policy."""
    form = await page.form()
    text = _compact_if_too_large(submitted_policy(form.get("policy", "")))
    stored = await POLICY.load_unchanged(page, form.get("revision", ""))
    block = await if_allowed(PUBLIC_ACCESS.load(page)) if _is_public(page, text) else None
    if block is not None and "BlockPublicPolicy" in enabled_blocks(block.xml):
        await _publish(page, stored, text, block)
    else:
        asked = confirmation_for(page.params["bucket"], POLICY.name, stored.text, text)
        await _confirm(page, text, asked)
        await stored.store(page, text)
    return redirect_after_save(page, "policy", "Saved the policy.")


async def _confirm(page: Page, text: str, asked: Confirmation | None) -> None:
    """Adds a warning to the question if the policy would deny the signed-in user."""
    if lost := await denied_by_policy(page.api, page.params["bucket"], text, _OWN_ACTIONS):
        abilities = ", ".join(_OWN_ACTIONS[action] for action in lost)
        warning = f"Over your current connection, you will no longer be able to: {abilities}."
        if "s3:PutBucketPolicy" in lost:
            warning += " The root user of the bucket's account can always change the policy."
        asked = (
            asked._replace(text=f"{asked.text}\n\nThis policy denies you. {warning}")
            if asked
            else Confirmation("Save a policy that denies you?", warning, "Save anyway")
        )
    require_confirmation(page, asked)


def _is_public(page: Page, text: str) -> bool:
    try:
        return check_policy(text.encode(), page.params["bucket"]).is_public
    except MalformedPolicy:
        return False  # The S3 API applies the same check, and explains the mistake.


async def _publish(
    page: Page, stored: StoredConfiguration, text: str, block: StoredConfiguration
) -> None:
    """Stores a public policy, and lifts the options of the public access block that prevent it."""
    enabled = enabled_blocks(block.xml)
    lifted = [name for name in enabled if name in _POLICY_BLOCKS]
    # While the block is on, the stored policy grants nothing, so every grant is a new effect.
    asked = confirmation_for(page.params["bucket"], POLICY.name, "", text)
    effects = [] if asked is None else [asked.text]
    effects += [f'"{PUBLIC_ACCESS_OPTIONS[name][0]}" is turned off.' for name in lifted]
    question = Confirmation("Allow public access?", "\n\n".join(effects), "Allow public access")
    await _confirm(page, text, question)
    # The restriction is lifted last, so that a refused policy never publishes the stored one.
    await block.store(page, block_document(set(enabled) - {"BlockPublicPolicy"}))
    try:
        await stored.store(page, text)
    except ApiError:
        await block.store(page, block.text)
        raise
    await block.store(page, block_document(set(enabled) - _POLICY_BLOCKS))


async def remove_policy(page: Page) -> Response:
    """Removes the policy."""
    stored = await POLICY.load_unchanged(page, page.query.get("revision", ""))
    await stored.remove(page)
    return redirect_after_save(page, "policy", "Removed the policy.")


async def simulate(page: Page) -> Response:
    """Evaluates a request against the policy in the editor, whether or not it is saved."""
    form = await page.form()
    bucket, action = page.params["bucket"], parse_action(form.get("action", ""))
    path = parse_path(form.get("key", ""), "key", bucket, page.s3_url)
    request = describe_request(action, bucket, path, "key") | describe_client(form)
    stored, draft = await POLICY.load(page), form.get("policy", "").strip()
    if draft:
        draft = _compact_if_too_large(submitted_policy(draft))
        if not stored.text or compact(draft) != compact(stored.text):
            request["policy"] = draft
    elif stored.text:
        raise FormError(
            "The editor is empty. Enter a policy, or reload the page to test the saved one."
        )
    try:
        result = await simulate_request(page, request, form.get("user", "").strip())
    except ApiError as error:
        if error.code != "NoSuchUser":
            raise
        raise FormError(f"{error.message} For a role, enter role/NAME.", "user") from error
    return page.render("simulation.html", result=result, request=request)
