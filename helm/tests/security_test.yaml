suite: a secured cluster
release: {name: weir, namespace: kafka}
set: {security.certificate.secret: nodes}
tests:
  - it: nothing is secured without a certificate
    template: settings.yaml
    set: {security.certificate.secret: ""}
    asserts:
      - matchRegex: {path: 'data["100.properties"]', pattern: "=INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT\n"}
      - notExists: {path: 'data["client.properties"]'}
  - it: values from an older chart without security settings
    template: settings.yaml
    set: {security: null}
    asserts: [{matchRegex: {path: 'data["100.properties"]', pattern: "CONTROLLER:PLAINTEXT\n"}}]
  - it: with a certificate, clients use SASL over TLS, and nodes use mutual TLS and are the only super users
    template: settings.yaml
    asserts:
      - matchRegex: {path: 'data["100.properties"]', pattern: "=INTERNAL:SASL_SSL,EXTERNAL:SASL_SSL,NODES:SSL,CONTROLLER:SSL\n"}
      - matchRegex: {path: 'data["100.properties"]', pattern: "\ninter.broker.listener.name=NODES\n"}
      - matchRegex: {path: 'data["100.properties"]', pattern: "\nlistener.name.nodes.ssl.client.auth=required\n"}
      - matchRegex: {path: 'data["0.properties"]', pattern: "\nlistener.name.controller.ssl.client.auth=required\n"}
      - matchRegex: {path: 'data["0.properties"]', pattern: "\nsuper.users=User:weir.kafka\n"}
      - matchRegex: {path: 'data["0.properties"]', pattern: "\nssl.keystore.location=/etc/weir/node.pem\n"}
  - it: external clients have their own protocol and certificate
    template: settings.yaml
    set: {external.type: NodePort, security.protocol: PLAINTEXT, security.externalProtocol: SSL, security.externalSecret: public}
    asserts:
      - matchRegex: {path: 'data["100.properties"]', pattern: "=INTERNAL:PLAINTEXT,EXTERNAL:SSL,"}
      - matchRegex: {path: 'data["100.properties"]', pattern: "\nlistener.name.external.ssl.client.auth=required\n"}
      - notMatchRegex: {path: 'data["100.properties"]', pattern: "listener.name.internal.ssl.client.auth"}
      - matchRegex: {path: 'data["100.properties"]', pattern: "\nlistener.name.external.ssl.keystore.location=/etc/weir/external.pem\n"}
  - it: additional super users and a custom common name
    template: settings.yaml
    set: {security.superUsers: [alice, bob], security.certificate.commonName: node}
    asserts: [{matchRegex: {path: 'data["100.properties"]', pattern: "\nsuper.users=User:node;User:alice;User:bob\n"}}]
  - it: without the authorizer, authenticated clients have full access
    template: settings.yaml
    set: {security.authorizer: false}
    asserts: [{notMatchRegex: {path: 'data["100.properties"]', pattern: "authorizer|super.users"}}]
  - it: secrets are in files, and not in the ConfigMap
    template: settings.yaml
    set: {security.secretSettings: {sasl.jaas.config: {secret: users, key: jaas}}}
    asserts:
      - matchRegex: {path: 'data["0.properties"]', pattern: "\nconfig.providers=secrets\n(.*\n)*sasl.jaas.config=\\$\\{secrets:/etc/weir/secrets:sasl.jaas.config\\}\n"}
      - matchRegex: {path: 'data["0.properties"]', pattern: "\nplain.sasl.jaas.config=\\$\\{secrets:/etc/weir/secrets:sasl.jaas.config\\}\n"}
      - matchRegex: {path: 'data["100.properties"]', pattern: "\nconfig.providers=env,secrets\n"}
  - it: certificates and secrets are mounted as a directory, so that pods see renewed files
    template: nodes.yaml
    documentSelector: {path: metadata.name, value: weir-broker}
    set: {security.secretSettings: {sasl.jaas.config: {secret: users, key: jaas}}}
    asserts:
      - equal:
          path: spec.template.spec.volumes[0].projected.sources
          value:
            - configMap: {name: weir}
            - secret: {name: nodes, items: [{key: ca.crt, path: authority.pem}, {key: tls-combined.pem, path: node.pem}]}
            - secret: {name: users, items: [{key: jaas, path: secrets/sasl.jaas.config}]}
      - notExists: {path: "spec.template.spec.containers[0].volumeMounts[1].subPath"}
  - it: a Secret with a separate key file
    template: settings.yaml
    set: {security.certificate.combined: false}
    asserts:
      - matchRegex: {path: 'data["0.properties"]', pattern: "\nssl.keystore.key=\\$\\{secrets:/etc/weir:node.key\\}\n"}
      - matchRegex: {path: 'data["client.properties"]', pattern: "\nconfig.providers=secrets\n"}
  - it: commands authenticate with the nodes' certificate
    template: test.yaml
    asserts:
      - contains: {path: "spec.initContainers[0].env", content: {name: WEIR_COMMAND_CONFIG, value: /etc/weir/client.properties}}
      - contains: {path: "spec.containers[0].env", content: {name: WEIR_BOOTSTRAP, value: "weir.kafka.svc.cluster.local:9091"}}
      - contains: {path: "spec.containers[0].volumeMounts", content: {name: settings, mountPath: /etc/weir, readOnly: true}}
      - equal: {path: "spec.volumes[0].projected.sources[1].secret.name", value: nodes}
  - it: user passwords come from Secrets that only the reconciler may read
    set: {security.users: {alice: {secret: passwords, key: a}}}
    asserts:
      - matchRegex: {path: 'data["values.json"]', pattern: '"alice": {\s+"password": {\s+"key": "a",\s+"secret": "passwords"'}
        template: reconciler.yaml
        documentSelector: {path: kind, value: ConfigMap}
      - contains: {path: rules, content: {apiGroups: [""], resources: [secrets], verbs: [get], resourceNames: [passwords]}}
        template: reconciler.yaml
        documentSelector: {path: kind, value: Role}
      - lengthEqual: {path: "spec.template.spec.volumes[0].projected.sources", count: 2}
        template: nodes.yaml
  - it: cert-manager issues a certificate for all host names of the brokers
    template: certificate.yaml
    set:
      security.certificate: {secret: "", issuer: {name: authority}, hosts: [kafka.example.com]}
      broker.replicas: 2
      external: {type: LoadBalancer, host: "b{id}.example.com", hosts: {"101": 192.0.2.7}}
    asserts:
      - equal: {path: spec.issuerRef, value: {name: authority, kind: Issuer, group: cert-manager.io}}
      - equal: {path: spec.commonName, value: weir.kafka}
      - contains: {path: spec.dnsNames, content: "*.weir-nodes.kafka.svc.cluster.local"}
      - contains: {path: spec.dnsNames, content: weir.kafka.svc.cluster.local}
      - contains: {path: spec.dnsNames, content: b100.example.com}
      - contains: {path: spec.dnsNames, content: kafka.example.com}
      - equal: {path: spec.ipAddresses, value: [192.0.2.7]}
  - it: nodes wait for the certificate, but the upgrade check needs no object of the release
    set: {security.certificate: {secret: "", issuer: {name: authority}}}
    asserts:
      - equal: {path: "spec.template.spec.volumes[0].projected.sources[1].secret.name", value: weir-certificate}
        template: nodes.yaml
      - notExists: {path: "spec.template.spec.volumes[0].projected.sources[1].secret.optional"}
        template: nodes.yaml
      - lengthEqual: {path: "spec.template.spec.volumes[0].projected.sources", count: 1}
        template: new-release.yaml
        documentSelector: &job {path: kind, value: Job}
      - equal: {path: "spec.template.spec.volumes[0].projected.sources[0].secret.optional", value: true}
        template: new-release.yaml
        documentSelector: *job
  - it: metrics and probes over TLS, with a token for metrics
    set:
      monitoring.serviceMonitor: true
      settings: {weir.http.security.protocol: ssl}
      security.secretSettings: {weir.http.token: {secret: metrics, key: token}}
    asserts:
      - equal: {path: "spec.template.spec.containers[0].readinessProbe.httpGet.scheme", value: HTTPS}
        template: nodes.yaml
        documentSelector: {path: metadata.name, value: weir-broker}
      - equal:
          path: spec.endpoints[0]
          value:
            port: http
            interval: 15s
            scheme: https
            tlsConfig: {ca: {secret: {name: nodes, key: ca.crt}}, serverName: weir.kafka.svc.cluster.local}
            authorization: {credentials: {name: metrics, key: token}}
        template: monitoring.yaml
        documentSelector: {path: kind, value: ServiceMonitor}
