"""Generates 200 readings and prints them. Half go to Firehose's API, and half to a log file."""

import json
import os
import random
import time
import uuid

import boto3  # type: ignore

readings = []
for area in random.choices(["lobby", "canteen", "lab", "garage", "archive"], weights=[8, 6, 3, 2, 1], k=200):
    badge = random.randrange(1000)
    personal = {"badge": badge, "name": f"employee-{badge}"}
    readings.append(json.dumps({"id": str(uuid.uuid4()), "area": area, "time": int(time.time())} | personal))
print(*readings, sep="\n")

firehose = boto3.client("firehose")
records = [{"Data": reading} for reading in readings[:100]]
while records:
    results = firehose.put_record_batch(DeliveryStreamName="badges", Records=records)["RequestResponses"]
    records = [record for record, result in zip(records, results, strict=True) if "ErrorCode" in result]
    if records:
        time.sleep(1)  # The usual cause is throttling.

with open(os.environ["GATE_LOG"], "a") as log:
    print(*readings[100:], sep="\n", file=log)
