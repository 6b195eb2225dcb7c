#!/usr/bin/env python3
"""Extracts the facts of Kafka's message schemas from its jars into one file of our own form.

    schema.py JAR... > protocol/schema/kafka-4.4.0.schema

The jars are kafka-clients, -metadata, -raft, -storage, -server, -server-common and the three coordinators.

The form, one line a thing, two spaces a level:

    message NAME KIND [key=N] [family=F] versions=RANGE flexible=RANGE [deprecated=RANGE] [unstable] [listeners=A,B]
      FIELD TYPE VERSIONS [null=RANGE] [tag=N:RANGE] [flexible=RANGE] [default=TEXT] [ignorable] [key] [entity=E] [nocopy]
        (the fields of the struct that TYPE names, unless it is one of the message's common structs)
      struct NAME VERSIONS
        (the fields of a common struct)

KIND is request, response, header, data, metadata, coordinator-key or coordinator-value. A RANGE is "3-13", "9+", "0" or "none".
Only names, types, numbers and defaults are taken; no text. What Weir tells beside it stands in `OWN_FIELDS`: tagged fields, which
every other client skips, with tags that Kafka will not come to.
"""
import json
import os
import re
import sys
import zipfile

# By message or struct: name, type, versions, default, and the fields of a struct that is only Weir's.
OWN_FIELDS = {
    "PartitionData of AlterPartitionRequest": [
        ("MinLeaderEpoch", "int32", "2+", "-1"),
        ("LeavesIsr", "bool", "2+", "false"),
    ],
    "CreateAclsRequest": [("Mirror", "string", "2+", None)],
    "BrokerHeartbeatRequest": [
        ("QuotaUses", "[]QuotaUse", "0+", None, ["Account string 0+", "Limit int64 0+", "Wanted int64 0+"]),
        ("TimeMs", "int64", "0+", "-1"),
        ("IsTimeKnown", "bool", "0+", "false"),
    ],
    "BrokerHeartbeatResponse": [
        ("QuotaShares", "[]QuotaShare", "0+", None, ["Account string 0+", "Share int64 0+"]),
        ("TimeMs", "int64", "0+", "-1"),
    ],
    "ConsumerGroupMetadataValue": [("EmptySince", "int64", "0+", "-1")],
    # The codes are in src/history.rs. A null name asks for the newest value of every series of that measure.
    "DescribeClusterRequest": [
        ("SeriesQueries", "[]SeriesQuery", "0+", None, ["Measure int8 0+", "Name string 0+ null=0+"]),
        ("IncludeProblems", "bool", "0+", "false"),
    ],
    "DescribeClusterResponse": [
        ("SampleIntervalMs", "int32", "0+", "-1"),
        ("Series", "[]Series", "0+", None, ["Measure int8 0+", "Name string 0+", "NewestFirst []float64 0+"]),
        (
            "Problems",
            "[]Problem",
            "0+",
            None,
            ["Kind int8 0+", "Name string 0+", "Detail string 0+", "AgeMs int64 0+"],
        ),
    ],
    "DescribeLogDirsPartition": [
        ("DirtyBytes", "int64", "2+", "-1"),
        ("Mirror", "string", "2+", None),
        ("MirrorState", "string", "2+", None),
        ("MirrorObstacle", "string", "2+", None),
        ("SourceEndOffset", "int64", "2+", "-1"),
        ("MirrorBehindMs", "int64", "2+", "-1"),
        ("RemoteBytes", "int64", "2+", "-1"),
        ("UncopiedBytes", "int64", "2+", "-1"),
        ("LocalStartOffset", "int64", "2+", "-1"),
        ("CopiedEndOffset", "int64", "2+", "-1"),
        ("TieringError", "string", "2+", None),
        ("LocalEndOffset", "int64", "2+", "-1"),
        ("NewReplicaBytes", "int64", "2+", "-1"),
    ],
    "DescribeLogDirsResponse": [
        (
            "Mirrors",
            "[]MirrorLook",
            "2+",
            None,
            [
                "Name string 2+",
                "Failure string 2+",
                "IsKeeper bool 2+",
                "LookedMsAgo int64 2+",
                "Refused []RefusedTopic 2+",
                "  Topic string 2+ entity=topicName",
                "  Reason string 2+",
                "AccessObstacle string 2+ tag=0:2+ ignorable",
            ],
        )
    ],
    "DescribeLogDirsResult": [
        ("IsReleased", "bool", "2+", "false"),
        ("FullInMs", "int64", "2+", "-1"),
        ("GrowthTargetPercent", "int32", "2+", "-1"),
        ("GrowthMaxBytes", "int64", "2+", "-1"),
        ("NextGrowthBytes", "int64", "2+", "-1"),
        ("GrowthObstacle", "string", "2+", None),
        (
            "Growths",
            "[]LogDirGrowth",
            "2+",
            None,
            [
                "BeganMsAgo int64 2+",
                "FromBytes int64 2+",
                "ToBytes int64 2+",
                "Reason string 2+",
                "Failure string 2+",
            ],
        ),
    ],
    # The actions are in src/stored_batches.rs.
    "DescribeProducersRequest": [
        ("BatchAction", "int8", "0+", "0"),
        ("TopicId", "uuid", "0+", None),
        ("FromOffset", "int64", "0+", "-1"),
        ("ToOffset", "int64", "0+", "-1"),
    ],
    "PartitionResponse of DescribeProducersResponse": [
        ("FromOffset", "int64", "0+", "-1"),
        ("ToOffset", "int64", "0+", "-1"),
        ("LogEndOffset", "int64", "0+", "-1"),
        ("HighWatermark", "int64", "0+", "-1"),
        ("CheckedBytes", "int64", "0+", "0"),
        ("Batches", "bytes", "0+", None),
        ("AbortedOffsets", "[]int64", "0+", None),
        (
            "Damage",
            "[]DamagedRange",
            "0+",
            None,
            ["FirstOffset int64 0+", "LastOffset int64 0+", "File string 0+", "State string 0+"],
        ),
    ],
    "DescribeShareGroupOffsetsRequest": [("InFlight", "bool", "0+", "false")],
    "DescribeShareGroupOffsetsResponsePartition": [
        (
            "InFlight",
            "[]InFlightRange",
            "0+",
            None,
            [
                "FirstOffset int64 0+",
                "LastOffset int64 0+",
                "State string 0+",
                "DeliveryCount int16 0+",
                "MemberId string 0+",
                "RemainingMs int64 0+",
            ],
        )
    ],
    "ScramCredentialUpsertion": [("StoredKey", "bytes", "0+", None), ("ServerKey", "bytes", "0+", None)],
    "WritableTxnMarker": [("DecidedMs", "int64", "1+", "-1")],
    "StateBatch": [("Cause", "int8", "0+", "0")],
    "StreamsGroupMetadataValue": [("EmptySince", "int64", "0+", "-1")],
    "StreamsGroupTopologyValue": [("Description", "bytes", "0+", "null")],
    "PartitionData of FetchResponse": [("AppendMarks", "[]int64", "12+", None)],
    "ListOffsetsPartition": [
        ("UnreadOffsets", "[]int64", "6+", None),
        ("UnreadReaders", "[]UnreadReader", "6+", None, ["ShareGroupId string 6+", "Finished int32 6+"]),
    ],
    "ListOffsetsPartitionResponse": [
        ("LogStartOffset", "int64", "6+", "-1"),
        ("LastStableOffset", "int64", "6+", "-1"),
        ("UnreadForAndExpiresInMs", "[]int64", "6+", None),
        (
            "UnreadBacklogs",
            "[]UnreadBacklog",
            "6+",
            None,
            ["RecordCount int64 6+", "FirstOffset int64 6+", "HasLost bool 6+", "Obstacle string 6+"],
        ),
    ],
    "ListGroupsRequest": [("TellsLag", "bool", "3+", "false"), ("GroupsFilter", "[]string", "3+", None)],
    "ListedGroup": [
        ("Members", "int32", "3+", "-1"),
        ("Verdict", "string", "3+", None),
        (
            "Lags",
            "[]PartitionLag",
            "3+",
            None,
            [
                "Topic string 3+ entity=topicName",
                "PartitionIndex int32 3+",
                "CommittedOffset int64 3+",
                "EndOffset int64 3+",
                "Verdict string 3+",
                "UnreadForMs int64 3+",
                "UnmovedForMs int64 3+",
                "ExpiresInMs int64 3+",
                "DrainSeconds float64 3+",
                "ConsumedPerSecond float64 3+",
                "ProducedPerSecond float64 3+",
                "Lag int64 3+ tag=10000:3+ default=-1 ignorable",
                "Obstacle string 3+ tag=10001:3+ ignorable",
            ],
        ),
    ],
}
OWN_TAGS_FROM = 10000
FLAGS = {"mapKey": "key", "ignorable": "ignorable", "zeroCopy": "nocopy"}


def without_comments(text: str) -> str:
    """Kafka's files are JSON with // comments and, in places, hexadecimal numbers and commas too many."""
    lines = []
    for line in re.sub(r"/\*.*?\*/", "", text, flags=re.S).split("\n"):
        kept, quoted = "", False
        for i, c in enumerate(line):
            if c == '"' and (i == 0 or line[i - 1] != "\\"):
                quoted = not quoted
            if not quoted and line.startswith("//", i):
                break
            kept += c
        lines.append(kept)
    text = re.sub(r":\s*0x([0-9a-fA-F]+)", lambda m: ": " + str(int(m.group(1), 16)), "\n".join(lines))
    return re.sub(r",(\s*[\]}])", r"\1", text)


def default_of(value) -> str:
    """Defaults occur as strings and as literals: "null" and null, "false" and false, 3000 and "-1"."""
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "true" if value else "false"
    text = str(value)
    return str(int(text, 16)) if re.fullmatch(r"0x[0-9a-fA-F]+", text) else text


def own_lines(name: str, message: str, depth: int) -> list[str]:
    lines = []
    fields = OWN_FIELDS.get(name, []) + OWN_FIELDS.get(f"{name} of {message}", [])
    for tag, (field, kind, versions, default, *struct) in enumerate(fields, OWN_TAGS_FROM):
        words = [field, kind, versions] + (["null=" + versions] if default == "null" else [])
        words.append(f"tag={tag}:{versions}")
        words += [] if default is None else ["default=" + default]
        lines.append("  " * depth + " ".join(words + ["ignorable"]))
        lines += ["  " * (depth + 1) + line for line in (struct[0] if struct else [])]
    return lines


def field_lines(fields: list, common: set, depth: int, message: str) -> list[str]:
    lines = []
    for f in fields:
        versions = f.get("versions") or f["taggedVersions"]
        words = [f["name"], f["type"], versions]
        if f.get("nullableVersions", "none") != "none":
            words.append("null=" + f["nullableVersions"])
        if "tag" in f:
            words.append(f"tag={f['tag']}:{f['taggedVersions']}")
        if "flexibleVersions" in f:
            words.append("flexible=" + f["flexibleVersions"])
        if "default" in f:
            text = default_of(f["default"])
            if text != "":
                assert " " not in text, f
                words.append("default=" + text)
        words += [word for name, word in FLAGS.items() if f.get(name)]
        if "entityType" in f:
            words.append("entity=" + f["entityType"])
        lines.append("  " * depth + " ".join(words))
        lines += field_lines(f.get("fields", []), common, depth + 1, message)
        lines += own_lines(f["type"].removeprefix("[]"), message, depth + 1)
    return lines


def message_lines(m: dict, family: str) -> list[str]:
    words = ["message", m["name"], m["type"]]
    if "apiKey" in m:
        words.append(f"key={m['apiKey']}")
    if m["type"] not in ("request", "response", "header", "data"):
        words.append("family=" + family)
    words += ["versions=" + m["validVersions"], "flexible=" + m.get("flexibleVersions", "none")]
    if "deprecatedVersions" in m:
        words.append("deprecated=" + m["deprecatedVersions"])
    if m.get("latestVersionUnstable"):
        words.append("unstable")
    if m.get("listeners"):
        words.append("listeners=" + ",".join(m["listeners"]))
    common = {s["name"] for s in m.get("commonStructs", [])}
    lines = [" ".join(words)] + field_lines(m.get("fields", []), common, 1, m["name"])
    lines += own_lines(m["name"], m["name"], 1)
    for s in m.get("commonStructs", []):
        lines.append(f"  struct {s['name']} {s['versions']}")
        lines += field_lines(s["fields"], common, 2, m["name"])
    return lines


def main() -> None:
    messages = {}
    for jar in sys.argv[1:]:
        # kafka-group-coordinator-4.4.0.jar: whose log the record belongs to.
        family = re.sub(r"^kafka-(.*)-[0-9.]+\.jar$", r"\1", os.path.basename(jar))
        archive = zipfile.ZipFile(jar)
        for name in archive.namelist():
            if not name.endswith(".json") or not re.match(r"(common/)?(message|metadata)/", name):
                continue
            m = json.loads(without_comments(archive.read(name).decode()))
            if "validVersions" in m:
                assert m["name"] not in messages, m["name"]
                messages[m["name"]] = (m, family)
    order = ["request", "response", "header", "data", "metadata", "coordinator-key", "coordinator-value"]
    print("# Made by protocol/import/schema.py; do not edit.")
    place = lambda entry: (order.index(entry[0]["type"]), entry[1], entry[0].get("apiKey", -1), entry[0]["name"])
    for m, family in sorted(messages.values(), key=place):
        print("\n".join(message_lines(m, family)))


if __name__ == "__main__":
    main()
