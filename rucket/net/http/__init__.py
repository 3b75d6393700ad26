"""An HTTP/1.1 server for a single application, optimized for large bodies and small responses.

::

    socket ── connection ── request_head ──> scope ──> application
                  │  ▲                                   │     ▲
                  │  └── response_head <── send ─────────┘     │
                  └── request_body ──────────────── receive ───┘
    chunk_framing: removes the chunked transfer coding from a body's buffer
    server: listens, limits connections, and checks timeouts every `CHECK_INTERVAL_S`
    handshake_listener: handles the PROXY header (proxied_client) and TLS, which precede HTTP
    unread_input: keeps a timeout from dropping a request that the event loop has not read yet

Everything runs on the event loop thread, so a request needs no thread switch. The kernel reads
request bodies directly into the buffers that the application receives.

`stream_client` is a separate client that uses the same parser.
"""
