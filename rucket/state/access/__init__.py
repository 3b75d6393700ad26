"""Decides whether a change affects permissions, and keeps old permissions from returning."""
