suite: the schema registry
release: {name: weir, namespace: kafka}
tests:
  - it: the default values open no port
    asserts: &closed
      - notMatchRegex: {path: 'data["100.properties"]', pattern: registry}
        template: settings.yaml
      - lengthEqual: {path: spec.ports, count: 1}
        template: services.yaml
        documentSelector: {path: metadata.name, value: weir}
      - hasDocuments: {count: 0}
        template: network-policy.yaml
  - it: an upgrade with older values opens no port
    set: {schemaRegistry: null}
    asserts: *closed
  - it: brokers serve it through the Service, and controllers do not
    set: {schemaRegistry.enabled: true}
    asserts:
      - matchRegex: {path: 'data["100.properties"]', pattern: "\nweir.registry.address=0.0.0.0:8081\n"}
        template: settings.yaml
      - notMatchRegex: {path: 'data["100.properties"]', pattern: registry.security}
        template: settings.yaml
      - notMatchRegex: {path: 'data["0.properties"]', pattern: registry}
        template: settings.yaml
      - contains: {path: spec.ports, content: {name: registry, port: 8081, targetPort: registry, appProtocol: http}}
        template: services.yaml
        documentSelector: {path: metadata.name, value: weir}
      - contains: {path: "spec.template.spec.containers[0].ports", content: {name: registry, containerPort: 8081}}
        template: nodes.yaml
        documentSelector: {path: metadata.name, value: weir-broker}
      - matchRegexRaw: {pattern: "schema.registry.url is http://weir.kafka.svc.cluster.local:8081\n"}
        template: NOTES.txt
  - it: a secured cluster uses HTTPS
    set: {schemaRegistry.enabled: true, security.certificate.secret: nodes}
    asserts:
      - matchRegex:
          path: 'data["100.properties"]'
          pattern: "\nweir.registry.security.protocol=SSL\nlistener.name.registry.ssl.client.auth=requested\n"
        template: settings.yaml
      - contains: {path: spec.ports, content: {name: registry, port: 8081, targetPort: registry, appProtocol: https}}
        template: services.yaml
        documentSelector: {path: metadata.name, value: weir}
  - it: the network policy restricts only the port of the registry
    template: network-policy.yaml
    set:
      schemaRegistry: {enabled: true, allowedFrom: [{podSelector: {matchLabels: {team: orders}}}]}
      external: {type: NodePort, port: 9095}
    asserts:
      - equal:
          path: spec.ingress
          value:
            - {ports: [{port: 8081}], from: [{podSelector: {matchLabels: {team: orders}}}]}
            - {ports: [{port: 9091}, {port: 9092}, {port: 9093}, {port: 9644}, {port: 9095}]}
  - it: a network policy needs the registry
    template: settings.yaml
    set: {schemaRegistry.allowedFrom: [{podSelector: {}}]}
    asserts: [{failedTemplate: {errorPattern: "set schemaRegistry.enabled=true"}}]
  - it: external clients need another port
    template: settings.yaml
    set: {schemaRegistry.enabled: true, external: {type: NodePort, port: 8081}}
    asserts: [{failedTemplate: {errorPattern: "external.port is 8081"}}]
