suite: nodes
release: {name: weir, namespace: kafka}
tests:
  - it: a combined cluster has one StatefulSet
    template: nodes.yaml
    set: {combined: true}
    asserts:
      - hasDocuments: {count: 1}
      - equal: {path: spec.replicas, value: 3}
      - equal: {path: 'spec.template.metadata.labels["weir/broker"]', value: "true"}
  - it: large numbers keep their digits, and the user's settings come last
    template: settings.yaml
    set: {settings: {log.retention.bytes: 107374182400, min.insync.replicas: 1}}
    asserts:
      - matchRegex: {path: 'data["100.properties"]', pattern: "min.insync.replicas=2\n(.*\n)*log.retention.bytes=107374182400\nmin.insync.replicas=1"}
  - it: one broker keeps one replica
    template: settings.yaml
    set: {combined: true, controller.replicas: 1, broker.replicas: 1}
    asserts: [{matchRegex: {path: 'data["0.properties"]', pattern: "default.replication.factor=1\n(.*\n)*min.insync.replicas=1\n"}}]
  - it: the transaction log fits one broker
    template: settings.yaml
    set: {broker.replicas: 1}
    asserts:
      - matchRegex: {path: 'data["100.properties"]', pattern: "transaction.state.log.replication.factor=1\n"}
      - matchRegex: {path: 'data["100.properties"]', pattern: "transaction.state.log.min.isr=1\n"}
      - matchRegex: {path: 'data["100.properties"]', pattern: "share.coordinator.state.topic.replication.factor=1\n"}
      - matchRegex: {path: 'data["100.properties"]', pattern: "share.coordinator.state.topic.min.isr=1\n"}
  - it: the transaction log fits two brokers
    template: settings.yaml
    set: {broker.replicas: 2}
    asserts:
      - matchRegex: {path: 'data["100.properties"]', pattern: "transaction.state.log.replication.factor=2\n"}
      - matchRegex: {path: 'data["100.properties"]', pattern: "transaction.state.log.min.isr=1\n"}
      - matchRegex: {path: 'data["100.properties"]', pattern: "share.coordinator.state.topic.replication.factor=2\n"}
      - matchRegex: {path: 'data["100.properties"]', pattern: "share.coordinator.state.topic.min.isr=1\n"}
  - it: the transaction log fits five brokers
    template: settings.yaml
    set: {broker.replicas: 5}
    asserts:
      - matchRegex: {path: 'data["100.properties"]', pattern: "transaction.state.log.replication.factor=3\n"}
      - matchRegex: {path: 'data["100.properties"]', pattern: "transaction.state.log.min.isr=2\n"}
      - matchRegex: {path: 'data["100.properties"]', pattern: "share.coordinator.state.topic.replication.factor=3\n"}
      - matchRegex: {path: 'data["100.properties"]', pattern: "share.coordinator.state.topic.min.isr=2\n"}
  - it: each broker has its own external port
    template: settings.yaml
    set: {external: {type: NodePort, host: kafka.example.com, hosts: {"101": 192.0.2.7}}}
    asserts:
      - matchRegex: {path: 'data["100.properties"]', pattern: "EXTERNAL://kafka.example.com:31100"}
      - matchRegex: {path: 'data["101.properties"]', pattern: "EXTERNAL://192.0.2.7:31101"}
  - it: a canary upgrade changes only the last broker
    template: nodes.yaml
    documentSelector: {path: metadata.name, value: weir-broker}
    set: {broker.replicas: 5, broker.canaries: 1}
    asserts: [{equal: {path: spec.updateStrategy.rollingUpdate.partition, value: 4}}]
  - it: alerts select this release
    template: monitoring.yaml
    set: {monitoring.alerts: true}
    asserts: [{matchRegex: {path: "spec.groups[0].rules[0].expr", pattern: 'job="weir-nodes",namespace="kafka"'}}]
  - it: a broker begins its maintenance before a rollout stops it
    template: nodes.yaml
    set: {combined: true, broker.volume.autoscaling.enabled: false}
    asserts:
      - equal: {path: "spec.template.spec.containers[0].lifecycle.preStop.exec.command", value: [weir, cluster, pre-stop, weir-node, --for, 3600s]}
      - equal: {path: spec.template.spec.automountServiceAccountToken, value: true}
  - it: without maintenance and growing volumes, brokers have no access to Kubernetes
    template: nodes.yaml
    set: {combined: true, broker.volume.autoscaling.enabled: false, broker.maintenanceSeconds: 0}
    asserts:
      - notExists: {path: "spec.template.spec.containers[0].lifecycle"}
      - equal: {path: spec.template.spec.automountServiceAccountToken, value: false}
