suite: external clients while a running cluster is secured
release: {name: weir, namespace: default}
set:
  security: {certificate: {secret: nodes}, migration: listeners}
  external: {type: NodePort, bootstrap: {enabled: true, nodePort: 30900}}
tests:
  - it: the Service of a broker has an open and a secured port
    template: services.yaml
    documentSelector: {path: metadata.name, value: weir-external-100}
    asserts:
      - equal:
          path: spec.ports
          value:
            - {name: external, port: 9094, targetPort: external, nodePort: 31100}
            - {name: secure-external, port: 9594, targetPort: secure-external, nodePort: 31600}
  - it: the bootstrap Service keeps the secured port after the last step
    set: {security.migration: done}
    template: services.yaml
    documentSelector: {path: metadata.name, value: weir-external}
    asserts: [{equal: {path: "spec.ports[1].nodePort", value: 31400}}]
  - it: a secured port cannot be the open port of another broker
    set: {external.securePortOffset: 1}
    template: &checks settings.yaml
    asserts: [{failedTemplate: {errorPattern: "would advertise .*31101: change external.securePortOffset"}}]
  - it: that holds for node ports also if each broker has its own host
    set: {external.securePortOffset: 1, external.host: "b{id}.example.com"}
    template: *checks
    asserts: [{failedTemplate: {errorPattern: "two brokers would have the node port 31101"}}]
  - it: the secured bootstrap port cannot be the port of a broker
    set: {external.bootstrap.nodePort: 30600}
    template: *checks
    asserts: [{failedTemplate: {errorPattern: "nodePort plus external.securePortOffset is the port of broker 100"}}]
  - it: a secured node port stays in the range of Kubernetes
    set: {external.firstNodePort: 32300}
    template: *checks
    asserts: [{failedTemplate: {errorPattern: "secured node port of broker 100 would be above 32767"}}]
  - it: so does that of the bootstrap Service
    set: {external.bootstrap.nodePort: 32400}
    template: *checks
    asserts: [{failedTemplate: {errorPattern: "securePortOffset is above 32767"}}]
  - it: a secured port is a port
    set: {external: {type: LoadBalancer, host: "b{id}.example.com", port: 65100}}
    template: *checks
    asserts: [{failedTemplate: {errorPattern: "65600, which is no port"}}]
  - it: the hosts of single brokers are enough for a certificate from an issuer
    set:
      security.certificate: {secret: "", issuer: {name: ca}}
      external.hosts: {"100": a.example.com, "101": b.example.com, "102": c.example.com}
    template: *checks
    asserts: [{notFailedTemplate: {}}]
