"""Deriving a role session's name from an ID token."""

import random

from rucket.model.identifiers.session_names import SESSION_NAME, session_name_of


def test_any_claims_give_a_valid_name():
    generator = random.Random(1)
    for _ in range(1000):
        claims = {
            claim: "".join(generator.choices("aé |李ﬃ\n\ud800", k=generator.choice([0, 1, 3, 99])))
            for claim in generator.sample(["sub", "email", "preferred_username"], 2)
        }
        assert SESSION_NAME.fullmatch(session_name_of(claims)), claims


def test_people_with_similar_names_get_different_session_names():
    names = ["Rene", "René", "Renè", "李", "王"]
    found = [session_name_of({"preferred_username": name, "sub": name}) for name in names]

    assert found[0] == "Rene"
    assert len(set(found)) == len(names)
