"""The macros of ui.html and the formatting filters."""

from types import SimpleNamespace

import pytest

from rucket.console import formatting
from rucket.console.access import UserAccess
from rucket.console.api import ApiError
from rucket.console.site import Templates

MARKUP = "<script>'\"&"
CALLS = [
    "{{ ui.header(x, x, [(x, x)]) }}",
    "{% call ui.header('t') %}{{ x }}{% endcall %}",
    "{{ ui.bucket_header(x, 'objects') }}",
    "{% call ui.bucket_header('b', 'objects') %}{{ x }}{% endcall %}",
    "{% call ui.card(x, x, actions=x) %}{{ x }}{% endcall %}",
    "{{ ui.stat(x, x, x) }}{{ ui.badge(x) }}{{ ui.alert(x, title=x) }}{{ ui.empty(x, x) }}",
    "{{ ui.error(error) }}",
    "{{ ui.error(x) }}",
    "{{ ui.lazy(x, '5s') }}{{ ui.pager(x, x) }}{{ ui.meter(0.5, x) }}{{ ui.secret(x, x) }}",
    "{% call ui.dialog('d', x, x) %}{% endcall %}{% call ui.menu(x, x) %}{% endcall %}",
    "{{ ui.field('n', x, x, hint=x, required=true, data_note=x) }}",
    "{{ ui.textarea('n', x, x, placeholder=x) }}{{ ui.select('n', x, [(x, x)], x) }}",
    "{{ ui.checkbox('n', x, true, x, x) }}{{ ui.time(1000) }}{{ ui.time(none) }}",
    "{{ ui.chart(x, [1, 2], [(x, [none, 0])]) }}",
]


@pytest.fixture(scope="module")
def render():
    templates = Templates()
    page = SimpleNamespace(url=lambda path: path, access=UserAccess())
    context = {"x": MARKUP, "error": ApiError(403, MARKUP, MARKUP, request_id=MARKUP)}
    return lambda text: templates.render(page, templates._environment.from_string(text), context)


@pytest.mark.parametrize("call", CALLS)
def test_components_show_their_arguments_as_text(render, call):
    html = render(call)

    assert "&lt;script&gt;&#39;&#34;&amp;" in html
    assert "<script" not in html
    assert "&amp;lt;" not in html
    assert "&lt;svg" not in html


def test_a_chart_without_values_shows_the_empty_state(render):
    assert "No data yet" in render("{{ ui.chart('c', [1], [('a', [none])]) }}")
    assert "data-chart" in render("{{ ui.chart('c', [1], [('a', [0])]) }}")


def test_numbers_are_formatted_with_their_units():
    sizes = [formatting.format_bytes(size) for size in (0, 1000, 1536, 2**20 - 1, "10240")]
    durations = [formatting.format_duration(each) for each in (0, 0.25, 61, 3605, 90000)]

    assert sizes == ["0 B", "1000 B", "1.5 KiB", "1 MiB", "10 KiB"]
    assert durations == ["0 s", "250 ms", "1 min 1 s", "1 h", "1 d 1 h"]
    assert formatting.format_plural(1200, "object") == "1,200 objects"
