"""The resource types for IAM users, groups, roles, policies and OIDC providers."""
