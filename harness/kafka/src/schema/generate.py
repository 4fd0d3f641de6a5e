#!/usr/bin/env python3
"""Prints messages.txt from the message definitions in Apache Kafka's jars.

Usage: generate.py kafka-clients-4.3.1.jar kafka-clients-3.8.1.jar > messages.txt

The second jar supplies the fields of the versions that Kafka 4 has removed.
"""

import json
import re
import sys
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Node = dict[str, Any]

# The APIs whose responses the harness decodes.
KEYS = {*range(4), *range(8, 27), 28, 32, 33, 36, 37, *range(42, 48), 55, 60, 61, 65, 66, 68, 69, 75}


def definitions(jar: str) -> dict[str, Node]:
    with zipfile.ZipFile(jar) as archive:
        names = [it for it in archive.namelist() if re.fullmatch(r"common/message/\w+\.json", it)]
        texts = [re.sub(r"(?m)^\s*//.*$", "", archive.read(it).decode()) for it in names]
    return {it["name"]: it for it in map(json.loads, texts)}


def rows(node: Node, older: Node, structs: dict[str, Node], depth: int) -> Iterator[str]:
    fields = list(node.get("fields", []))
    old = {it["name"].lower(): it for it in older.get("fields", [])}
    for index, (name, field) in enumerate(old.items()):
        if not field["versions"].endswith("+") and all(it["name"].lower() != name for it in fields):
            fields.insert(index, field)
    for field in fields:
        element = field["type"].removeprefix("[]")
        inner = structs.get(element, field)
        kind = field["type"].replace(element, "struct") if "fields" in inner else field["type"]
        name = re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", field["name"]).lower()
        options = {"nullableVersions": "nullable", "tag": "tag", "default": "default"}
        words = [f"{word}={str(field[key]).lower()}" for key, word in options.items() if field.get(key, "") != ""]
        yield " " * depth + " ".join([name, kind, field["versions"], *words])
        yield from rows(inner, old.get(field["name"].lower(), {}), structs, depth + 1)


def main(newest: str, older: str) -> None:
    print("# The fields of Kafka's requests and responses. generate.py derives them from")
    print(f"# {Path(newest).name} and {Path(older).name}: Apache Kafka, copyright")
    print("# The Apache Software Foundation, under the Apache License 2.0.")
    print("# A message has its name, API key, last version and first flexible version.")
    old = definitions(older)
    wanted = [it for it in definitions(newest).values() if it.get("apiKey") in KEYS]
    for message in sorted(wanted, key=lambda it: (it["apiKey"], it["name"])):
        last = message["validVersions"].split("-")[-1]
        print(message["name"], message["apiKey"], last, message["flexibleVersions"].rstrip("+"))
        structs = {it["name"]: it for it in message.get("commonStructs", [])}
        print(*rows(message, old.get(message["name"], {}), structs, 1), sep="\n")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(sys.argv[1], sys.argv[2])
