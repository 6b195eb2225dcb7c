"""Applies a chart as Argo CD does: argo.py SECONDS RELEASE CHART [OPTION of helm template]...

It renders the chart without access to the cluster, and runs the hooks of installations and of upgrades in every sync.
It applies and prunes the other objects, and waits until they are healthy. It fails if that takes longer than SECONDS.
"""

import json
import subprocess
import sys
import time
from pathlib import Path

CLUSTER = Path(__file__).with_name("cluster.sh")
TRACKING = "argocd.argoproj.io/instance"
KINDS = "statefulsets,deployments,services,configmaps,secrets,serviceaccounts,roles,rolebindings,poddisruptionbudgets"
seconds, release, *template = sys.argv[1:]
deadline = time.monotonic() + int(seconds)


def cluster(*words, text=None):
    result = subprocess.run([CLUSTER, *words], input=text, text=True, capture_output=True)
    if result.returncode:
        sys.exit(f"{' '.join(words)}: {result.stdout}{result.stderr}")
    return result.stdout


def rendered():
    objects = cluster("helm", "template", release, "--kube-version", "1.34.0", *template)
    text = cluster(
        "kubectl", "label", "--local", "-f", "-", "-o", "json", f"{TRACKING}={release}", text=objects
    ).strip()
    while text:
        item, end = json.JSONDecoder().raw_decode(text)
        yield item
        text = text[end:].strip()


def annotation(item, name):
    return (item["metadata"].get("annotations") or {}).get(name, "")


def name(item):
    return f"{item['kind']}/{item['metadata']['name']}"


def kubectl(verb, items, *options):
    if items:
        cluster(
            "kubectl", verb, "-f", "-", *options, text=json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
        )


def is_healthy(item):
    live = json.loads(cluster("kubectl", "get", name(item), "-o", "json"))
    spec, status = live["spec"], live["status"]
    if item["kind"] == "Job":
        if status.get("failed"):
            sys.exit(
                f"{name(item)} failed: {cluster('kubectl', 'logs', name(item), '--all-containers', '--ignore-errors')}"
            )
        return bool(status.get("succeeded"))
    counts = {status.get(count, 0) for count in ("replicas", "updatedReplicas", "readyReplicas")}
    return status.get("observedGeneration") == live["metadata"]["generation"] and counts == {spec["replicas"]}


def wait(items):
    while waiting := [it for it in items if it["kind"] in ("Job", "Deployment", "StatefulSet") and not is_healthy(it)]:
        if time.monotonic() > deadline:
            sys.exit(f"not healthy: {', '.join(map(name, waiting))}")
        time.sleep(1)


def run_hooks(objects, phase):
    hooks = [
        it for it in objects if {f"{phase}-install", f"{phase}-upgrade"} & {*annotation(it, "helm.sh/hook").split(",")}
    ]
    for weight in sorted({annotation(it, "helm.sh/hook-weight") or "0" for it in hooks}, key=int):
        wave = [it for it in hooks if (annotation(it, "helm.sh/hook-weight") or "0") == weight]
        kubectl("delete", wave, "--ignore-not-found")
        kubectl("apply", wave)
        wait(wave)
    kubectl("delete", [it for it in hooks if "hook-succeeded" in annotation(it, "helm.sh/hook-delete-policy")])


def prune(objects):
    for live in json.loads(cluster("kubectl", "get", KINDS, "-l", f"{TRACKING}={release}", "-o", "json"))["items"]:
        if name(live) not in map(name, objects) and "Prune=false" not in annotation(
            live, "argocd.argoproj.io/sync-options"
        ):
            cluster("kubectl", "delete", name(live))


def sync():
    objects = list(rendered())
    run_hooks(objects, "pre")
    ordinary = [it for it in objects if not annotation(it, "helm.sh/hook")]
    kubectl("apply", ordinary)
    prune(objects)
    wait(ordinary)
    run_hooks(objects, "post")


sync()
