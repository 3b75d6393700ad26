"""One-time conversions of older data. Only code that opens or restores a store imports them."""
