"""The rules of the checker. `checker.find_breaches` applies all of them.

Every rule follows from the ten guarantees in ``docs/reference/region-guarantees.md``. An exemption
in a rule is a change to those guarantees.
"""
