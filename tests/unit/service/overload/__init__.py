"""Tests of `rucket.service.overload`."""
