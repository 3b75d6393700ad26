"""The text that `rucket serve` prints when its processes have started."""

from rucket.cli.serve import _print_banner
from rucket.config.settings import Settings


def test_the_banner_does_not_call_a_server_ready_that_its_settings_may_close(capsys):
    settings = Settings.model_validate({"auth": {"access_key": "root", "secret_key": "s" * 40}})

    _print_banner(settings, "rucket credentials")

    text = capsys.readouterr().out
    assert "ready" not in text
    assert f"rucket admin problems -e {settings.server.endpoint}" in text
