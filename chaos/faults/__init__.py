"""The reversible faults and planned changes that scenarios inject."""
