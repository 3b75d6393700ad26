"""Service keys, the last uses of access keys, and the state behind temporary credentials."""
