"""Keeps the released name of `StripeLayoutCheck` available to scripts that import it."""

from rucket.cluster.stripe_layout import TOLERATED_LOSSES, StripeLayoutCheck

__all__ = ["TOLERATED_LOSSES", "FitOfBlobs"]

FitOfBlobs = StripeLayoutCheck
