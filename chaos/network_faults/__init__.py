"""What do callers notice when a part of the network goes silent, or works by half?

`deployment` sets up nodes, HAProxy and name servers, `faults` breaks them, and `scenario` measures and judges.
"""
