"""Keeps a grant from another region from taking effect before the changes that preceded it."""
