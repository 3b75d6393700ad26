"""The objects shared by all console requests."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from rucket.console.assets import Assets
from rucket.console.cookies import Cookies
from rucket.console.templating import Templates
from rucket.console.throttle import SignInThrottle

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.console.navigation import NavItem
    from rucket.console.options import ConsoleOptions


class Site:
    """The shared state of a console process.

    Attributes:
        prefix: the path below which the console is served, or an empty string.
    """

    def __init__(self, options: ConsoleOptions, navigation: Sequence[NavItem]) -> None:
        self.options = options
        self.navigation = navigation
        self.prefix = urlsplit(options.public_url).path
        self.assets = Assets()
        self.templates = Templates()
        self.cookies = Cookies(options, self.prefix)
        self.throttle = SignInThrottle(options.clock)
