"""Avro in Confluent's framing, for the `encode` and `decode` of an application file.

    python3 codec.py encode|decode SCHEMA_FILE SCHEMA_ID

SCHEMA_ID is the id under which your schema registry knows the schema. Needs fastavro.
"""

import base64
import io
import json
import struct
import sys

import fastavro

direction, schema_file, schema_id = sys.argv[1:]
schema = fastavro.schema.load_schema(schema_file)
# A zero byte, and the schema's id in four bytes.
framing = struct.pack(">bI", 0, int(schema_id))


def encode(text: str) -> object:
    body = io.BytesIO()
    fastavro.schemaless_writer(body, schema, json.loads(text))
    return base64.b64encode(framing + body.getvalue()).decode()


def decode(text: str) -> object:
    record = io.BytesIO(base64.b64decode(text))
    if record.read(len(framing)) != framing:
        sys.exit(f"this record was not written with schema {schema_id}")
    return fastavro.schemaless_reader(record, schema, None)


convert = {"encode": encode, "decode": decode}[direction]
for line in sys.stdin:
    value = json.loads(line)["value"]
    converted = None if value is None else convert(value)
    print(json.dumps({"value": converted}, default=str), flush=True)
