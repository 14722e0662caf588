"""A pytest plugin (`-p chaos.simulation.plant_mutant`): plants the mutant that SWOOSH_PLANTED names."""

import os

from chaos.simulation.mutants import VARIABLE
from chaos.simulation.subjects import plant

if name := os.environ.get(VARIABLE):
    plant(name)
