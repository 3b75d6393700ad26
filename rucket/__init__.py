"""Rucket, an S3-compatible object store. Each subpackage holds a layer or a subsystem."""
