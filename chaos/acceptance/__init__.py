"""``make acceptance``: tests the five criteria of the design brief's section 15, under the faults of its section 12."""
