#!/usr/bin/env python3
"""Runs the reproductions in reports/, which do not use the harness: docs/evidence/bugs.md.

Each starts its own brokers from $KAFKA_HOME/libs on loopback. The exit code is 0 if all bugs showed.
"""

import argparse
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

SCRIPTS = {
    script.stem.replace("_", "-"): script
    for script in Path(__file__).with_name("reports").glob("*.py")
    if script.stem != "common"
}


def main(bugs: Sequence[str], description: str) -> int:
    """Runs all of these bugs, or the one that the command line names."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("bug", nargs="?", choices=bugs, help="default: all")
    chosen = parser.parse_args().bug
    shown = []
    for name in [chosen] if chosen else bugs:
        result = subprocess.run([sys.executable, "-B", SCRIPTS[name]], check=False)
        shown.append(result.returncode == 0)
        print(f"{name}: {'' if shown[-1] else 'NOT '}confirmed", flush=True)
    return 0 if all(shown) else 1


if __name__ == "__main__":
    sys.exit(main(sorted(SCRIPTS), __doc__))
