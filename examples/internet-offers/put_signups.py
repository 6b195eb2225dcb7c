"""Puts generated sign-ups and prints them. Halfway, it doubles the shards of the stream."""

import json
import random
import time

import boto3  # type: ignore

kinesis = boto3.client("kinesis")

for number in range(10):
    if number == 5:
        kinesis.update_shard_count(StreamName="signups", TargetShardCount=4, ScalingType="UNIFORM_SCALING")
    # A request has one sign-up of each user, so a retry cannot change their order.
    records = []
    for user in range(30):
        signup = json.dumps({"user": f"user-{user}", "number": number, "area": random.choice(["city", "village"])})
        records.append({"PartitionKey": f"user-{user}", "Data": signup})
        print(signup)
    while records:
        results = kinesis.put_records(StreamName="signups", Records=records)["Records"]
        records = [record for record, result in zip(records, results, strict=True) if "ErrorCode" in result]
        if records:
            time.sleep(1)  # The usual cause is throttling.
