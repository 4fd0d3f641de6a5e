"""An adapter for kafka-python that produces and consumes; see docs/client-libraries.md."""

import json
import sys
from base64 import b64decode, b64encode
from typing import Any

import kafka
from kafka.errors import KafkaError, OffsetOutOfRangeError

Json = dict[str, Any]


def create(client_class: Any, config: dict[str, str]) -> Any:
    """kafka-python has most of Java's settings, with underscores and typed values."""
    settings = {}
    for java_name, text in config.items():
        name = java_name.replace(".", "_")
        if name in client_class.DEFAULT_CONFIG and (name, text) != ("compression_type", "none"):
            is_typed = text.isdigit() or text in ("true", "false")
            settings[name] = json.loads(text) if is_typed else text
    return client_class(**settings)


def failure(error: KafkaError) -> Json:
    is_out_of_range = isinstance(error, OffsetOutOfRangeError)
    code = "OFFSET_OUT_OF_RANGE" if is_out_of_range else type(error).__name__
    return {"error": {"code": code, "message": str(error), "fatal": not error.retriable}}


def result(future: Any) -> Json:
    try:
        return {"offset": future.get().offset}
    except KafkaError as error:
        return failure(error)


def encode(record: Any) -> Json:
    value = None if record.value is None else b64encode(record.value).decode()
    return {"partition": record.partition, "offset": record.offset, "value": value}


class Adapter:
    producer: Any
    consumer: Any

    def execute(self, command: Json) -> Json:
        match command["op"]:
            case "create-producer":
                self.producer = create(kafka.KafkaProducer, command["config"])
            case "send":
                futures = [self.send(command["topic"], record) for record in command["records"]]
                return {"results": [result(future) for future in futures]}
            case "close-producer":
                self.producer.close(timeout=1)
            case "assign":
                self.consumer = create(kafka.KafkaConsumer, command["config"])
                self.assign(command["topic"], command["offsets"])
            case "poll":
                batches = self.consumer.poll(command["timeout_ms"]).values()
                return {"records": [encode(record) for batch in batches for record in batch]}
            case "close-consumer":
                self.consumer.close()
        return {}

    def send(self, topic: str, record: Json) -> Any:
        return self.producer.send(topic, b64decode(record["value"]), partition=record["partition"])

    def assign(self, topic: str, positions: list[Json]) -> None:
        partitions = [kafka.TopicPartition(topic, position["partition"]) for position in positions]
        self.consumer.assign(partitions)
        for partition, position in zip(partitions, positions, strict=True):
            self.consumer.seek(partition, position["offset"])


def main() -> None:
    library = f"kafka-python {kafka.__version__}"
    features = ["produce", "assign", "idempotence", "acks", "gzip"]
    print(json.dumps({"protocol": 1, "library": library, "features": features}), flush=True)
    adapter = Adapter()
    for line in sys.stdin:
        try:
            response = adapter.execute(json.loads(line))
        except KafkaError as error:  # Any other exception is a crash, which fails the run.
            response = failure(error)
        print(json.dumps(response), flush=True)


if __name__ == "__main__":
    main()
