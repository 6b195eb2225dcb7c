"""Lambda handlers for the tests of functions. Each prints what it has processed as a line `SEEN TEXT`."""

import base64
import json
import os
import signal
import sys
import time
import urllib.request
from pathlib import Path
from typing import Any

VARIABLES = "AWS_DEFAULT_REGION", "_HANDLER"


def seen(text):
    os.write(1, f"SEEN {text}\n".encode())


def records(event):
    return [record for batch in event["records"].values() for record in batch]


def text(record, field="value"):
    return base64.b64decode(record[field]).decode() if field in record else "null"


def fields(event, context):
    """Validates the event with Powertools, whose model has no tombstones."""
    from aws_lambda_powertools.utilities.parser.models import KafkaMskEventModel, KafkaSelfManagedEventModel

    model = KafkaMskEventModel if event["eventSource"] == "aws:kafka" else KafkaSelfManagedEventModel
    with_values = {name: [it for it in batch if "value" in it] for name, batch in event["records"].items()}
    model.model_validate(json.loads(json.dumps({**event, "records": with_values})))
    assert 0 < context.get_remaining_time_in_millis() <= 60_000
    for it in records(event):
        headers = bytes(byte % 256 for header in it["headers"] for byte in header["h"]).hex()
        seen(f"{context.function_name} {it['offset']} {text(it, 'key')} {text(it)} [{headers}] {it['timestampType']}")


def respond(context, body):
    url = f"http://{os.environ['AWS_LAMBDA_RUNTIME_API']}/2018-06-01/runtime/invocation/{context.aws_request_id}"
    urllib.request.urlopen(f"{url}/response", body)


def obey(value, context):
    """The first word of a value is an order. It applies until a file in STATE has that name; `once` creates it."""
    order, *words = value.split()
    released = Path(os.environ["STATE"], order[:20])
    if released.exists():
        return
    if "once" in words or "killed" in words:
        released.touch()
    if "killed" in words:
        os.kill(os.getpid(), signal.SIGKILL)
    if "slowly" in words:
        time.sleep(0.01)
    if order == "fail":
        raise ValueError("<b>cannot</b> process\nit")
    if order == "exit":
        os._exit(3)
    if order == "garbage":
        respond(context, b"{not JSON")
    if order in ("hang", "print", "wait"):
        os.write(1, f"WAITING {os.getpid()}\n".encode())
    while order in ("hang", "print") or order == "wait" and not released.exists():
        time.sleep(0.01)
        if order == "print":
            sys.stderr.write("x" * 10_000 + "\n")


def scripted(event, context):
    """Returns its input as its output."""
    for record in records(event):
        obey(text(record), context)
    for record in records(event):
        seen(text(record)[:40])
    return event


def partial(event, context):
    from aws_lambda_powertools.utilities.batch import BatchProcessor, EventType, process_partial_response

    def process(record):
        obey(record.decoded_value.decode(), context)
        seen(record.decoded_value.decode())

    return process_partial_response(event, process, BatchProcessor(EventType.Kafka), context)


def firehose(event, _context):
    """Doubles `n`. It drops 2, and fails 3 until STATE has the file `fail`."""
    from aws_lambda_powertools.utilities.parser.models import KinesisFirehoseModel

    results = []
    for record in KinesisFirehoseModel.model_validate(event).records:
        n = json.loads(record.data)["n"]
        fails = n == 3 and not Path(os.environ["STATE"], "fail").exists()
        data = base64.b64encode(json.dumps({"n": 2 * n, "padding": "x" * 600}).encode()).decode()
        result = "Dropped" if n == 2 else "ProcessingFailed" if fails else "Ok"
        results.append({"recordId": record.recordId, "result": result, "data": data})
    return {"records": results}


def environment(_event: dict, context: Any) -> None:
    """Registers an extension, as AWS's libraries do to get SIGTERM."""
    url = f"http://{os.environ['AWS_LAMBDA_RUNTIME_API']}/2020-01-01/extension/register"
    with urllib.request.urlopen(url, b'{"events": []}') as response:
        assert "Lambda-Extension-Identifier" in dict(response.getheaders())
    seen(" ".join([context.invoked_function_arn, time.strftime("%z"), *(os.environ[name] for name in VARIABLES)]))


def scratch(event: dict, context: Any) -> None:
    """Keeps its record in a fixed file of /tmp while it obeys the order."""
    path = Path("/tmp", Path(os.environ["STATE"]).name + ".scratch")
    path.write_text(text(records(event)[0]))
    obey("wait", context)
    seen(path.read_text())
    path.unlink()


def decoded(event: dict, _context: Any) -> dict:
    for it in records(event):
        seen(f"{it['valueSchemaMetadata']['dataFormat']} {base64.b64decode(it['value'])!r}")
    return event
