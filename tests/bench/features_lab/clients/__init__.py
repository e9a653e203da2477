"""One program for each interface. `base.py` describes what they have in common."""
