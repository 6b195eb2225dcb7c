suite: the web console
release: {name: weir, namespace: kafka}
tests:
  - it: an upgrade with older values exposes nothing, even if the port already has TLS
    template: settings.yaml
    set: {console: null, security.certificate.secret: nodes, settings: {weir.http.security.protocol: SSL}}
    asserts: &onlyLoopback
      - matchRegex: {path: 'data["0.properties"]', pattern: "\nweir.console.remote.access=none\n"}
      - matchRegex: {path: 'data["100.properties"]', pattern: "\nweir.console.remote.access=none\n"}
      - notMatchRegex: {path: 'data["100.properties"]', pattern: "console.tls|listener.name.http"}
  - it: the default values expose nothing
    template: settings.yaml
    asserts: *onlyLoopback
  - it: the Service offers HTTPS, and probes still use HTTP
    set: {console.access: service, security.certificate.secret: nodes}
    asserts:
      - matchRegex: {path: 'data["100.properties"]', pattern: "\nweir.console.tls.enable=true\n"}
        template: settings.yaml
      - contains: {path: spec.ports, content: {name: console, port: 9644, targetPort: http, appProtocol: https}}
        template: services.yaml
        documentSelector: {path: metadata.name, value: weir}
      - isNotSubset: {path: "spec.template.spec.containers[0].readinessProbe.httpGet", content: {scheme: HTTPS}}
        template: nodes.yaml
        documentSelector: {path: metadata.name, value: weir-broker}
  - it: the Service needs a secured cluster
    template: settings.yaml
    set: {console.access: service}
    asserts: [{failedTemplate: {errorPattern: "console.access=service needs TLS"}}]
  - it: the console can be disabled
    template: settings.yaml
    set: {console.access: disabled}
    asserts: [{matchRegex: {path: 'data["100.properties"]', pattern: "\nweir.console.enable=false\n"}}]
