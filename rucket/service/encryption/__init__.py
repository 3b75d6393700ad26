"""Encryption at rest (SSE-S3). The gateway passes only ciphertext to the log, index and devices.

::

    master key ──HKDF-SHA256, object id──> key encryption key ──AES-256-GCM──> wrapped data key
    data key ──HKDF-SHA256, object id, stream id──> stream key
    stream key ──AES-256-GCM, nonce = chunk index──> chunk 0 │ chunk 1 │ … │ last chunk
                 AAD = object id, stream id, chunk index, last-chunk flag

Every written object gets a new data key, and every part upload gets a new stream ID. A stream key
therefore never encrypts two bodies, and a nonce is never reused with a key. The AAD binds each
chunk to its position, so chunks cannot be reordered, dropped, duplicated or taken from another
object or part. Rotating the master key only rewraps the data keys
(`rucket.jobs.keys.key_rotation`).

Sources: NIST SP 800-38D (GCM), RFC 5869 (HKDF), and Hoang, Reyhanitabar, Rogaway and Vizár, "Online
Authenticated-Encryption and its Nonce-Reuse Misuse-Resistance" (STREAM: counter and last-chunk
flag).
"""
