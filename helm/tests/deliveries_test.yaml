suite: deliveries
release: {name: weir, namespace: kafka}
tests:
  - it: the default values allow no destination and start nothing
    asserts: &nothing
      - notMatchRegex: {path: 'data["100.properties"]', pattern: weir.delivery}
        template: settings.yaml
      - notContains: {path: "spec.template.spec.containers[0].args", content: --file=/etc/weir-objects/values.json}
        template: reconciler.yaml
        documentSelector: {path: kind, value: Deployment}
      - hasDocuments: {count: 0}
        template: delivery-workers.yaml
  - it: an upgrade with older values does the same
    set: {deliveries: null}
    asserts: *nothing
  - it: brokers get the destinations and the credentials, and controllers do not
    set: {deliveries: {allowedDestinations: ["s3://lake/", "https://example.com/in/"], credentialsSecret: grants}}
    asserts:
      - matchRegex:
          path: 'data["100.properties"]'
          pattern: "\nweir.delivery.allowed.destinations=s3://lake/,https://example.com/in/\nweir.delivery.credentials.dir=/etc/weir-credentials\n"
        template: settings.yaml
      - notMatchRegex: {path: 'data["0.properties"]', pattern: weir.delivery}
        template: settings.yaml
      - contains: &volume {path: spec.template.spec.volumes, content: {name: credentials, secret: {secretName: grants}}}
        template: nodes.yaml
        documentSelector: {path: metadata.name, value: weir-broker}
      - contains: &mount
          path: "spec.template.spec.containers[0].volumeMounts"
          content: {name: credentials, mountPath: /etc/weir-credentials, readOnly: true}
        template: nodes.yaml
        documentSelector: {path: metadata.name, value: weir-broker}
      - notContains: *volume
        template: nodes.yaml
        documentSelector: {path: metadata.name, value: weir-controller}
  - it: workers take the tasks and the credentials from the brokers
    set: {deliveries: {credentialsSecret: grants, workers: {replicas: 2}}}
    asserts:
      - matchRegex: {path: 'data["100.properties"]', pattern: "\nweir.delivery.run.on.brokers=false\n"}
        template: settings.yaml
      - notContains: *volume
        template: nodes.yaml
      - contains: *volume
        template: delivery-workers.yaml
        documentSelector: &workers {path: kind, value: Deployment}
      - contains: *mount
        template: delivery-workers.yaml
        documentSelector: *workers
      - equal:
          path: "spec.template.spec.containers[0].args"
          value: [delivery, worker, --name=$(POD_NAME), --threads=2, --memory-bytes=536870912, --credentials-dir=/etc/weir-credentials]
        template: delivery-workers.yaml
        documentSelector: *workers
      - contains: {path: "spec.template.spec.containers[0].env", content: {name: WEIR_BOOTSTRAP, value: "weir:9092"}}
        template: delivery-workers.yaml
        documentSelector: *workers
      - notEqual: {path: 'spec.template.metadata.labels["app.kubernetes.io/name"]', value: weir}
        template: delivery-workers.yaml
        documentSelector: *workers
  - it: workers of a secured cluster use the listener and the certificate of the nodes, whatever clients use
    set:
      deliveries.workers: {replicas: 1, allowedTo: [{ipBlock: {cidr: 192.0.2.0/24}}]}
      security: {protocol: PLAINTEXT, certificate: {issuer: {name: authority}}}
    template: delivery-workers.yaml
    asserts:
      - contains:
          path: "spec.template.spec.containers[0].env"
          content: {name: WEIR_BOOTSTRAP, value: "weir.kafka.svc.cluster.local:9091"}
        documentSelector: *workers
      - contains:
          path: "spec.template.spec.containers[0].env"
          content: {name: WEIR_COMMAND_CONFIG, value: /etc/weir/client.properties}
        documentSelector: *workers
      - equal: {path: "spec.template.spec.volumes[0].projected.sources[1].secret.name", value: weir-certificate}
        documentSelector: *workers
      - equal: {path: "spec.egress[0].ports", value: [{port: 9091}]}
        documentSelector: {path: kind, value: NetworkPolicy}
      - equal: {path: "spec.egress[2]", value: {to: [{ipBlock: {cidr: 192.0.2.0/24}}]}}
        documentSelector: {path: kind, value: NetworkPolicy}
  - it: the reconciler gets the definitions, whose values stay text
    set:
      deliveries:
        allowedDestinations: ["s3://lake/"]
        definitions:
          -a:
            settings: {topic: t, to: "s3://lake/a", batch.bytes: 67108864, jq: "\"$(SECRET_0)\" as $x\n| {a: '}'}"}
            secrets: {aws.secret.access.key: {secret: lake, key: key}}
          b: {settings: {topic: t, to: "s3://lake/b"}, force: true}
    template: reconciler.yaml
    documentSelector: &objects {path: kind, value: ConfigMap}
    asserts:
      - matchRegex: {path: 'data["values.json"]', pattern: '"batch.bytes": 67108864,'}
      - matchRegex: {path: 'data["values.json"]', pattern: '\Q"jq": "\"$(SECRET_0)\" as $x\n| {a: ''}''}"\E'}
      - matchRegex: {path: 'data["values.json"]', pattern: '"aws.secret.access.key": {\s+"key": "key",\s+"secret": "lake"'}
      - matchRegex: {path: 'data["values.json"]', pattern: '"b": {\s+"force": true'}
  - it: a definition can have a pattern, and a destination can be limited to users
    set:
      deliveries:
        allowedDestinations: ["s3://*--table-s3", "s3://lake/ users=User:a;User:b credentials=c"]
        definitions: {a: {settings: {topic.pattern: "t.*", to: "s3://lake/a"}}}
    template: reconciler.yaml
    documentSelector: *objects
    asserts:
      - matchRegex: {path: 'data["values.json"]', pattern: '\Q"topic.pattern": "t.*"\E'}
  - it: definitions need an allowed destination
    set: {deliveries.definitions: {a: {settings: {topic: t, to: "s3://lake/a"}}}}
    template: settings.yaml
    asserts:
      - failedTemplate: {errorPattern: deliveries.allowedDestinations}
  - it: a network policy needs workers
    set: {deliveries.workers.allowedTo: [{podSelector: {}}]}
    template: settings.yaml
    asserts:
      - failedTemplate: {errorPattern: set deliveries.workers.replicas}
  - it: a secret cannot be a setting
    set: {deliveries: {allowedDestinations: ["s3://lake/"], definitions: {a: {settings: {topic: t, to: "s3://lake/a", secret.password: p}}}}}
    template: settings.yaml
    asserts:
      - failedTemplate: {errorPattern: secret.password}
  - it: a destination cannot add a line to the settings
    set: {deliveries.allowedDestinations: ["s3://lake/\nsuper.users=User:a"]}
    template: settings.yaml
    asserts:
      - failedTemplate: {errorPattern: allowedDestinations}
