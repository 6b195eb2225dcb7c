suite: a number of brokers that follows the load
release: {name: weir, namespace: kafka}
set: {broker.autoscaling: {enabled: true, maxReplicas: 5}}
tests:
  - it: the chart leaves the number of brokers to the reconciler
    template: nodes.yaml
    documentSelector: {path: metadata.name, value: weir-broker}
    asserts: &no_number [{notExists: {path: spec.replicas}}]
  - it: a combined cluster has a second set to grow
    template: nodes.yaml
    set: {combined: true}
    documentSelector: {path: metadata.name, value: weir-broker}
    asserts: *no_number
  - it: every possible broker has settings, with a balancer that fills it
    template: settings.yaml
    asserts:
      - matchRegex: {path: 'data["104.properties"]', pattern: "weir.balancer.mode=balance\n"}
      - notExists: {path: 'data["105.properties"]'}
  - it: every possible broker may expand its volume
    template: account.yaml
    documentSelector: {path: kind, value: Role}
    asserts: [{contains: {path: "rules[0].resourceNames", content: data-weir-broker-104}}]
  - it: the reconciler gets the limits and its own account
    template: reconciler.yaml
    documentSelector: {path: kind, value: Deployment}
    asserts:
      - equal: {path: "spec.template.spec.containers[0].args", value: [cluster, reconcile, weir, --controllers=3, --min=3, --max=5, --interval=30s]}
      - equal: {path: spec.template.spec.serviceAccountName, value: weir-reconciler}
  - it: a maximum below the minimum
    template: settings.yaml
    set: {broker.replicas: 6}
    asserts: [{failedTemplate: {errorPattern: "broker.autoscaling.maxReplicas is 5, but broker.replicas, the minimum, is 6"}}]
