"""The benchmark of `rucket import objects`."""
