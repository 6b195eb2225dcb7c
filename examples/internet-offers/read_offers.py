"""Reads offers with enhanced fan-out, and checks them against the sign-ups on standard input."""

import collections
import json
import sys
import time

import boto3  # type: ignore
from handler import MBIT_BY_AREA

waiting = {(it["user"], it["number"]): it for it in map(json.loads, sys.stdin)}
offered: collections.Counter[str] = collections.Counter()

kinesis = boto3.client("kinesis")
stream = kinesis.describe_stream(StreamName="offers")["StreamDescription"]
consumer = kinesis.register_stream_consumer(StreamARN=stream["StreamARN"], ConsumerName="website")["Consumer"]
while consumer["ConsumerStatus"] == "CREATING":  # AWS rejects subscriptions until the consumer is active.
    time.sleep(1)
    consumer = kinesis.describe_stream_consumer(ConsumerARN=consumer["ConsumerARN"])["ConsumerDescription"]
events = kinesis.subscribe_to_shard(ConsumerARN=consumer["ConsumerARN"], ShardId=stream["Shards"][0]["ShardId"],
                                    StartingPosition={"Type": "TRIM_HORIZON"})["EventStream"]
for event in events:
    for record in event["SubscribeToShardEvent"]["Records"]:
        offer = json.loads(record["Data"])
        # As on AWS, a function may repeat a batch.
        if signup := waiting.pop((offer["user"], offer["number"]), None):
            assert offer == signup | {"mbit": MBIT_BY_AREA[signup["area"]]}, f"wrong: {offer}"
            assert offer["number"] == offered[offer["user"]], f"out of order: {offer}"
            offered[offer["user"]] += 1
    if not waiting:
        print(f"All {offered.total()} sign-ups got their offers, in order for each of {len(offered)} users.")
        break
else:
    sys.exit(f"{len(waiting)} sign-ups got no offer")
