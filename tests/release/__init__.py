"""Tests of the files in `dist` that a release publishes: `make release-rehearsal`."""
