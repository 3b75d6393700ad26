"""Bucket settings and stack fields are declared once, and everything else is derived."""

import dataclasses
import re

from docs.generators import derived_sources
from rucket.model.bucket_settings import ADMIN_SETTINGS
from rucket.wire.admin import setting_routes
from rucket.wire.admin.api import ROUTES
from rucket_platform.topology import iam_model, model, plain_fields


def test_the_derived_files_are_current():
    for file, content in derived_sources.generated():
        written = (derived_sources.ROOT / file).read_text(encoding="utf-8")
        assert written == content, f"{file} is outdated. Run make docs-pages"


def test_no_bucket_setting_has_a_route_of_its_own():
    """The exceptions change the owner or the compatibility with MinIO, and cannot be declared."""
    own = {
        found[1]
        for route in ROUTES
        if (found := re.fullmatch(r"/_admin/v1/buckets/\{name}/(.+)", route.path))
        and route.method != "GET"
        and route not in setting_routes.routes
    }

    assert own == {"owner", "ignore-acls", "compatibility"}


def test_no_topology_class_repeats_a_plain_field():
    for kind in (*vars(model).values(), *vars(iam_model).values()):
        if dataclasses.is_dataclass(kind) and kind.__base__.__module__ == plain_fields.__name__:
            inherited = {field.name for field in dataclasses.fields(kind.__base__)}
            assert not inherited & kind.__annotations__.keys(), kind


def test_the_fields_of_admin_settings_have_the_defaults_that_mean_not_set():
    for setting in ADMIN_SETTINGS:
        arguments = {field.name: field.values[0] for field in setting.fields if not field.option}
        document = setting.document(**arguments)

        assert setting.values_of(document) == setting.values_of(None) | arguments
