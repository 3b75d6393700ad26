"""Accounts, IAM users and access keys."""
