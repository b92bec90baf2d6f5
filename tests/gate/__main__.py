"""``python -m tests.gate``"""

from pathlib import Path

from tests.gate.command import gate_command
from tests.gate.stages import GATE, NIGHTLY

gate_command(Path(__file__).resolve().parents[2], GATE, NIGHTLY)()
