"""The lane in which restrictions overtake object data on the way to another region."""
