"""The executable `pulumi-resource-rucket`."""

from __future__ import annotations

import gc
import sys

if __name__ == "__main__":
    # The engine starts it twice for each region, one after another. The cyclic collector takes a
    # fifth of the imports' time, and finds nothing.
    gc.disable()
    from rucket_platform.provider.plugin import serve
    from rucket_platform.provider.rucket_provider import RucketProvider
    from rucket_platform.substrates.by_image import ByImage

    gc.freeze()
    gc.enable()
    serve(RucketProvider(ByImage()), sys.argv[1:])
