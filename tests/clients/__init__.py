"""Runs real S3 clients against a server.

The clients are installed in `~/.cache/rucket/tools/clients`, or below `RUCKET_TOOLS_DIR`. The
single sign-on test always starts its own server.

Updating a client
-----------------

For a Python client, change the version in `tests/clients/locks/NAME.in` and regenerate the lock
file:

    cd tests/clients/locks
    uv pip compile --generate-hashes --no-emit-index-url --no-header --no-annotate \\
        --no-strip-extras --python-version 3.11 --upgrade NAME.in -o NAME.txt

For other clients, work in `tests/clients/tools/NAME`:

- Go: Run `go get PACKAGE@VERSION && go mod tidy`.
- JavaScript: Run `npm install --package-lock-only --omit-lockfile-registry-resolved
  PACKAGE@VERSION`.
- Java: Change the version in `pom.xml`, and update `jars.sha256` with the values that the build
  reports.

Then update the version in the table of tested clients.
"""
