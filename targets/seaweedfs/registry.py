#!/usr/bin/env python3
"""A schema registry on 127.0.0.1:8081 that has the same schema for every topic.

SeaweedFS's Kafka gateway creates a topic only if its registry has a schema for the topic.
"""

import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

SCHEMA = {"type": "record", "name": "Any", "fields": [{"name": "data", "type": "bytes"}]}


class Registry(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        latest = {"id": 1, "version": 1, "schema": json.dumps(SCHEMA)}
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps([] if self.path == "/subjects" else latest).encode())


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", 8081), Registry).serve_forever()
