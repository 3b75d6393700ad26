"""Authorization: parses policies and ACLs, and decides whether a request is allowed."""
