suite: upgrades of a release that the chart of 0.3 has installed
release: {name: weir, namespace: kafka, upgrade: true}
kubernetesProvider:
  scheme:
    apps/v1/StatefulSet: {gvr: {group: apps, version: v1, resource: statefulsets}, namespaced: true}
    v1/ConfigMap: {gvr: {version: v1, resource: configmaps}, namespaced: true}
  objects:
    - apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: weir-controller, namespace: kafka}
      spec: {replicas: 3.0, volumeClaimTemplates: [{spec: {resources: {requests: {storage: 10Gi}}}}]}
    - apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: weir-broker, namespace: kafka}
      spec: {replicas: 5.0, volumeClaimTemplates: [{spec: {resources: {requests: {storage: 100Gi}}}}]}
    - apiVersion: v1
      kind: ConfigMap
      metadata: {name: weir, namespace: kafka, annotations: {weir/cluster-id: kafka-weir}}
tests:
  - it: claim templates keep their original size
    set: {broker.volume.size: 200Gi}
    documentSelector: {path: metadata.name, value: weir-broker}
    template: nodes.yaml
    asserts:
      - equal: {path: "spec.volumeClaimTemplates[0].spec.resources.requests.storage", value: 100Gi}
  - it: brokers get the new volume size as a setting
    set: {broker.volume.size: 200Gi}
    template: settings.yaml
    asserts:
      - matchRegex: {path: 'data["100.properties"]', pattern: "weir.storage.autoscaling.min.bytes=214748364800"}
  - it: a smaller volume
    set: {broker.volume.size: 50Gi}
    template: settings.yaml
    asserts: [{failedTemplate: {errorPattern: "broker.volume.size is 50Gi, but the existing volumes have 100Gi: volumes cannot shrink"}}]
  - it: a larger volume without autoscaling
    set: {broker.volume.size: 200Gi, broker.volume.autoscaling.enabled: false}
    template: settings.yaml
    asserts: [{failedTemplate: {errorPattern: "only brokers with volume.autoscaling.enabled=true expand their volumes"}}]
  - it: another number of controllers
    set: {controller.replicas: 5}
    template: settings.yaml
    asserts: [{failedTemplate: {errorPattern: "controller.replicas cannot change after the installation: set controller.replicas=3"}}]
  - it: controllers that become brokers
    set: {combined: true}
    template: settings.yaml
    asserts: [{failedTemplate: {errorPattern: "combined cannot change after the installation: set combined=false"}}]
  - it: another cluster's id
    set: {clusterId: other}
    template: settings.yaml
    asserts: [{failedTemplate: {errorPattern: "the volumes belong to \"kafka-weir\""}}]
  - it: brokers that are to be removed keep their pods until the reconciler has drained them
    set: {broker.replicas: 3}
    template: nodes.yaml
    documentSelector: {path: metadata.name, value: weir-broker}
    asserts: [{equal: {path: spec.replicas, value: 5}}]
  - it: a rollback to this revision drains the brokers that were added later
    template: rollback.yaml
    documentSelector: {path: kind, value: Job}
    asserts:
      - equal: {path: 'metadata.annotations["helm.sh/hook"]', value: pre-rollback}
      - equal: {path: "spec.template.spec.containers[0].args", value: [cluster, pre-rollback, weir-broker, --pods, "5", --timeout, "604800"]}
  - it: a new release is checked before a pod is replaced, with the settings of each set
    template: new-release.yaml
    documentSelector: {path: kind, value: Job}
    set: {settings: {log.retention.hours: 72}, image.pullSecrets: [registry]}
    asserts:
      - equal: {path: 'metadata.annotations["helm.sh/hook"]', value: pre-upgrade}
      - equal: {path: "spec.template.spec.initContainers[0].args", value: [cluster, pre-upgrade, weir, --controllers=3, --cluster-id=kafka-weir]}
      - matchRegex: {path: "spec.template.spec.initContainers[1].args[4]", pattern: "^process.roles=controller\n"}
      - matchRegex: {path: "spec.template.spec.containers[0].args[4]", pattern: "\nlog.retention.hours=72\n"}
      - equal: {path: "spec.template.spec.imagePullSecrets[0].name", value: registry}
  - it: the check can be disabled
    template: new-release.yaml
    set: {upgradeCheckSeconds: 0}
    asserts: [{hasDocuments: {count: 0}}]
  - it: enabling TLS prints the command that replaces all pods
    template: NOTES.txt
    set: {security.certificate.secret: nodes}
    asserts: [{matchRegexRaw: {pattern: "kubectl --namespace kafka delete pods --selector app.kubernetes.io/name=weir,app.kubernetes.io/instance=weir"}}]
  - it: a step of securing the cluster cannot be skipped
    template: settings.yaml
    set: {security.certificate.secret: nodes, security.migration: nodes}
    asserts: [{failedTemplate: {errorPattern: "security.migration cannot go from open to nodes"}}]
  - it: an upgrade that does not change TLS prints no such command
    template: NOTES.txt
    asserts: [{notMatchRegexRaw: {pattern: "delete pods"}}]
  - it: an upgrade keeps the number of brokers that the autoscaler has set
    set: {broker.autoscaling: {enabled: true, maxReplicas: 9}}
    template: nodes.yaml
    documentSelector: {path: metadata.name, value: weir-broker}
    asserts: [{equal: {path: spec.replicas, value: 5}}]
  - it: brokers above a lower maximum keep their external Services until they are drained
    set: {broker.autoscaling: {enabled: true, maxReplicas: 4}, external.type: NodePort}
    template: services.yaml
    documentSelector: {path: metadata.name, value: weir-external-104}
    asserts: [{equal: {path: "spec.ports[0].nodePort", value: 31104}}]
