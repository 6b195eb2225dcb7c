suite: the template of all pods
release: {name: weir, namespace: kafka}
tests:
  - it: a sidecar, a variable and a volume are added to those of the chart
    template: nodes.yaml
    documentSelector: {path: metadata.name, value: weir-broker}
    set:
      broker.podSpec:
        volumes: [{name: extra, emptyDir: {}}]
        containers:
          - {name: shipper, image: shipper}
          - {name: weir, env: [{name: WEIR_LOG, value: debug}], volumeMounts: [{name: extra, mountPath: /extra}]}
    asserts:
      - equal: {path: "spec.template.spec.containers[0].args[0]", value: server}
      - contains: {path: "spec.template.spec.containers[0].env", content: {name: WEIR_LOG, value: debug}}
      - contains: {path: "spec.template.spec.containers[0].env", content: {name: WEIR_LOG_DIRS, value: /var/lib/weir/data}}
      - equal:
          path: "spec.template.spec.containers[0].volumeMounts"
          value: [{name: data, mountPath: /var/lib/weir}, {name: extra, mountPath: /extra}]
      - equal: {path: "spec.template.spec.containers[1]", value: {name: shipper, image: shipper}}
  - it: the check has limits and the tolerations of the brokers
    template: new-release.yaml
    documentSelector: {path: kind, value: Job}
    set: &tainted {broker.podSpec.tolerations: [{key: kafka, operator: Exists}]}
    asserts: &follows_rules
      - equal: {path: spec.template.spec.tolerations, value: [{key: kafka, operator: Exists}]}
      - equal: {path: "spec.template.spec.containers[0].resources.limits.memory", value: 512Mi}
  - it: so has the reconciler
    template: reconciler.yaml
    documentSelector: {path: kind, value: Deployment}
    set: *tainted
    asserts: *follows_rules
  - it: a secret setting is in no ConfigMap and in no argument
    set: {settings: {weir.remote.backup.key: hunter2}}
    asserts:
      - notMatchRegex: {path: 'data["100.properties"]', pattern: hunter2}
        template: settings.yaml
        documentSelector: {path: kind, value: ConfigMap}
      - equal: {path: 'data["weir.remote.backup.key"]', value: aHVudGVyMg==}
        template: settings.yaml
        documentSelector: {path: kind, value: Secret}
      - notMatchRegex: {path: "spec.template.spec.containers[0].args[2]", pattern: hunter2}
        template: nodes.yaml
      - notMatchRegex: {path: "spec.template.spec.containers[0].args[4]", pattern: hunter2}
        template: new-release.yaml
        documentSelector: {path: kind, value: Job}
  - it: Kubernetes replaces no variable in a setting
    template: nodes.yaml
    set: {settings: {weir.audit.topic: "$(NODE_ID)"}}
    asserts:
      - matchRegex: {path: "spec.template.spec.containers[0].args[2]", pattern: '\nweir.audit.topic=\$\$\(NODE_ID\)\n'}
  - it: offline pods run no node, and have the files of the settings
    template: nodes.yaml
    set: {offline: true}
    asserts:
      - equal: {path: "spec.template.spec.containers[0].args", value: [server, --idle]}
      - equal: {path: "spec.template.spec.volumes[0].projected.sources[0].configMap.name", value: weir}
  - it: each broker has its own port behind one host name
    template: settings.yaml
    set: {external: {type: ClusterIP, host: kafka.example.com, firstPort: 19000}}
    asserts: [{matchRegex: {path: 'data["101.properties"]', pattern: "EXTERNAL://kafka.example.com:19101\n"}}]
  - it: brokers cannot share an external address
    template: settings.yaml
    set: {external: {type: ClusterIP, host: kafka.example.com}}
    asserts: [{failedTemplate: {errorPattern: "several brokers would advertise kafka.example.com:9094"}}]
  - it: tokens of service accounts need ACLs
    template: settings.yaml
    set: {security: {certificate: {secret: nodes}, authorizer: false, serviceAccounts: {issuer: "https://issuer.example"}}}
    asserts: [{failedTemplate: {errorPattern: "security.serviceAccounts admits every pod"}}]
  - it: tokens of service accounts do not silently replace another provider
    template: settings.yaml
    set:
      security: {certificate: {secret: nodes}, serviceAccounts: {issuer: "https://issuer.example"}}
      settings: {sasl.oauthbearer.jwks.endpoint.url: "https://login.example/keys"}
    asserts: [{failedTemplate: {errorPattern: "conflicts with security.serviceAccounts"}}]
  - it: another action replaces that of a probe
    template: nodes.yaml
    documentSelector: {path: metadata.name, value: weir-broker}
    set: {broker.podSpec.containers: [{name: weir, readinessProbe: {tcpSocket: {port: 9092}}}]}
    asserts:
      - equal: {path: "spec.template.spec.containers[0].readinessProbe", value: {tcpSocket: {port: 9092}, periodSeconds: 2, timeoutSeconds: 2}}
  - it: the secret of a delivery cannot reach the ConfigMap
    template: reconciler.yaml
    set: {apply.deliveries.lake.settings: {secret.password: hunter2}}
    asserts: [{failedTemplate: {errorPattern: "secret.password"}}]
