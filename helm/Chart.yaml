apiVersion: v2
name: weir
description: A Kafka-protocol broker cluster in one binary
type: application
version: 0.4.0
appVersion: "0.4.0"
# Pods can read their ordinal since Kubernetes 1.28.
kubeVersion: ">=1.28.0-0"
keywords: [kafka, streaming]
