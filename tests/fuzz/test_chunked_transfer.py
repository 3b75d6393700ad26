"""Generated chunked bodies are decoded exactly as llhttp decodes them."""

from __future__ import annotations

import os
from collections import Counter
from random import Random

from tests.fuzz.chunked_transfer import check_chunked_transfer, decode_with_llhttp, generate

EXAMPLES = int(os.environ.get("RUCKET_FUZZ_EXAMPLES", "100"))


def test_generated_bodies_are_decoded_like_llhttp() -> None:
    random, verdicts = Random(20_270_104), Counter[str]()
    for _ in range(10 * EXAMPLES):
        wire = generate(random)
        check_chunked_transfer(wire)
        outcome = decode_with_llhttp(wire)
        verdicts["invalid" if outcome is None else "open" if outcome.rest is None else "valid"] += 1

    assert set(verdicts) == {"invalid", "open", "valid"}
