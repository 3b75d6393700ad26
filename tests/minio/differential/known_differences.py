"""The steps whose results may differ. Add a row to the migration page for each new entry."""

_REFUSED, _DENIED = "error: NotImplemented", "error: AccessDenied"

DIFFERENCES = (
    (
        "Creating your own bucket again",
        "mc",
        "create an existing bucket",
        [{"bucket": "s/mc-files"}],
    ),
    ("Creating your own bucket again", "python", "create an existing bucket", None),
    ("A key such as `a//b`", "python", "empty segment", "a//3"),
    ("New version IDs", "python", "version ID length", 32),
    ("Deleting a locked version", "python", "delete a locked version", _DENIED),
    ("Files in a snowball upload", "python", "archive with tags", {"a": "b"}),
    ("Files in a snowball upload", "python", "dates in an archive", False),
    ("Uploading with tags", "python", "tags without permission", _DENIED),
    ("Choosing your own keys", "python", "own chosen keys", _DENIED),
    ("Choosing your own keys", "python", "own secret", _DENIED),
    ("Appending", "python", "append", _REFUSED),
    ("Select, object lambdas, `--zip`", "python", "select", _REFUSED),
    ("Select, object lambdas, `--zip`", "python", "lambda", _REFUSED),
    ("Select, object lambdas, `--zip`", "mc", "list a ZIP file", _REFUSED),
    ("Forced deletion", "javascript", "forced deletion", _REFUSED),
    ("Unversioned prefixes, expiry of all versions", "python", "excluded prefixes", _REFUSED),
    ("Unversioned prefixes, expiry of all versions", "mc", "expire all versions", _REFUSED),
    ("Prefix usage in `account_info`", "python", "prefix usage", _REFUSED),
    ("Configuring the server through its API", "python", "server configuration", _REFUSED),
)
"""Each entry has the row's first cell on the page, the client, the step and Rucket's result."""

ERRORS_ON_BOTH = {
    "go": set(),
    "mc": set(),
    "javascript": {"stat a missing object"},
    "python": {
        "buckets of a writer",
        "delete a used bucket",
        "missing object",
        "missing policy",
        "missing user",
        "no visible bucket",
    },
}
"""The steps that are meant to fail, by client."""
