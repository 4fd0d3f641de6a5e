#!/usr/bin/env python3
"""Shows defects of a Kafka-compatible broker with kafka-python 3.0.

usage: check.py HOST:PORT CHECK...

The cluster must be a test cluster with one broker. The checks leave their topics and groups behind.
A check that is named like `produce:9` uses that version of its API. The exit code is 0 if every
check has shown a defect, 1 if a check got Apache Kafka's result, and 2 if a check could not run.
"""

import sys
from importlib import import_module

from client import CHECKS, Broken, Refused


def run(argument: str) -> int:
    name, *versions = argument.split(":")
    check, expected = CHECKS[name]
    try:
        result = check(*map(int, versions))
    except (Broken, Refused) as error:
        result = str(error)
    except (NotImplementedError, OSError, EOFError, LookupError, TypeError, ValueError) as error:
        print(f"{argument}: could not run: {error!r}")
        return 2
    if result == expected:
        print(f"{argument}: as expected")
        return 1
    print(f"{argument}: expected {expected!r}, got {result!r}")
    return 0


def main() -> int:
    for area in ("logs", "groups", "producers", "versions"):
        import_module(area)
    names = {argument.partition(":")[0] for argument in sys.argv[2:]}
    if not names or not names <= CHECKS.keys():
        print(f"{__doc__}\nThe checks are: {', '.join(CHECKS)}", file=sys.stderr)
        return 2
    return max(run(argument) for argument in sys.argv[2:])


if __name__ == "__main__":
    sys.exit(main())
