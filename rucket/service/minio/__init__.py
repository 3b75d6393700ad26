"""Translates MinIO's users, groups and policies to IAM."""
