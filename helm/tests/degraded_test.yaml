suite: upgrades while the middle broker and the last controller are not ready
release: {name: weir, namespace: kafka, upgrade: true}
templates: [nodes.yaml]
kubernetesProvider:
  scheme:
    apps/v1/StatefulSet: {gvr: {group: apps, version: v1, resource: statefulsets}, namespaced: true}
    v1/ConfigMap: {gvr: {version: v1, resource: configmaps}, namespaced: true}
    v1/Pod: {gvr: {version: v1, resource: pods}, namespaced: true}
  objects:
    - apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: weir-controller, namespace: kafka}
      spec: {replicas: 3.0, volumeClaimTemplates: [{spec: {resources: {requests: {storage: 10Gi}}}}]}
      status: {readyReplicas: 2.0}
    - apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: weir-broker, namespace: kafka}
      spec: {replicas: 3.0, volumeClaimTemplates: [{spec: {resources: {requests: {storage: 100Gi}}}}]}
      status: {readyReplicas: 2.0}
    - apiVersion: v1
      kind: Pod
      metadata: {name: weir-controller-0, namespace: kafka}
      status: {conditions: [{type: Ready, status: "True"}]}
    - apiVersion: v1
      kind: Pod
      metadata: {name: weir-controller-1, namespace: kafka}
      status: {conditions: [{type: Ready, status: "True"}]}
    - apiVersion: v1
      kind: Pod
      metadata: {name: weir-broker-100, namespace: kafka}
      status: {conditions: [{type: Ready, status: "True"}]}
    - apiVersion: v1
      kind: Pod
      metadata: {name: weir-broker-101, namespace: kafka}
      status: {conditions: [{type: Ready, status: "False"}]}
    - apiVersion: v1
      kind: Pod
      metadata: {name: weir-broker-102, namespace: kafka}
      status: {conditions: [{type: Ready, status: "True"}]}
tests:
  - it: the upgrade is rejected because of the broker, while the controller would be replaced first
    asserts: [{failedTemplate: {errorPattern: "pod weir-broker-101 is not ready, and an upgrade could also stop weir-broker-102"}}]
  - it: the operator can allow it
    set: {upgradeWhileDegraded: true}
    asserts: [{hasDocuments: {count: 2}}]
---
suite: the end of offline=true while a pod is not ready
release: {name: weir, namespace: kafka, upgrade: true}
templates: [nodes.yaml]
kubernetesProvider:
  scheme:
    apps/v1/StatefulSet: {gvr: {group: apps, version: v1, resource: statefulsets}, namespaced: true}
    v1/ConfigMap: {gvr: {version: v1, resource: configmaps}, namespaced: true}
    v1/Pod: {gvr: {version: v1, resource: pods}, namespaced: true}
  objects:
    - apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: weir-controller, namespace: kafka}
      spec:
        replicas: 3.0
        template: {spec: {containers: [{args: [server, --idle]}]}}
        volumeClaimTemplates: [{spec: {resources: {requests: {storage: 10Gi}}}}]
      status: {readyReplicas: 1.0}
    - apiVersion: v1
      kind: Pod
      metadata: {name: weir-controller-2, namespace: kafka}
      status: {conditions: [{type: Ready, status: "True"}]}
tests:
  - it: the upgrade is accepted, because it can stop no node
    asserts: [{hasDocuments: {count: 2}}]
