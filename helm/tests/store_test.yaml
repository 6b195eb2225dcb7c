suite: tiered storage
release: {name: weir, namespace: kafka}
tests:
  - it: an upgrade with older values adds nothing
    set: {tieredStorage: null, serviceAccount: null}
    asserts:
      - notMatchRegex: {path: 'data["100.properties"]', pattern: "remote\\.(log|storage)"}
        template: settings.yaml
      - notExists: {path: spec.template.spec.volumes}
        template: nodes.yaml
      - notExists: {path: "spec.template.spec.containers[0].envFrom"}
        template: nodes.yaml
  - it: brokers get the location, and controllers only the switch
    template: settings.yaml
    set: {tieredStorage: {url: "s3://logs/weir", endpoint: "http://minio:9000", region: eu-west-1}}
    asserts:
      - matchRegex:
          path: 'data["100.properties"]'
          pattern: "\nremote.log.storage.system.enable=true\nweir.remote.storage.url=s3://logs/weir\nweir.remote.storage.endpoint=http://minio:9000\nweir.remote.storage.region=eu-west-1\n"
      - notMatchRegex: {path: 'data["100.properties"]', pattern: "credentials.file|instance.metadata"}
      - matchRegex: {path: 'data["0.properties"]', pattern: "\nremote.log.storage.system.enable=true\n"}
      - notMatchRegex: {path: 'data["0.properties"]', pattern: "weir.remote.storage"}
  - it: a Secret becomes the environment of brokers and of the upgrade check
    set: {tieredStorage: {url: "s3://logs", credentials: {secret: bucket}}}
    asserts:
      - equal: &fromSecret {path: "spec.template.spec.containers[0].envFrom", value: [{secretRef: {name: bucket}}]}
        template: nodes.yaml
        documentSelector: {path: metadata.name, value: weir-broker}
      - notExists: {path: "spec.template.spec.containers[0].envFrom"}
        template: nodes.yaml
        documentSelector: {path: metadata.name, value: weir-controller}
      - equal: *fromSecret
        template: new-release.yaml
        documentSelector: &job {path: kind, value: Job}
      - notContains: {path: "spec.template.spec.containers[0].args", content: --files-may-be-missing}
        template: new-release.yaml
        documentSelector: *job
  - it: a key of a Secret and an authority become files of brokers and of the upgrade check
    set: {tieredStorage: {url: "s3://logs", credentials: {secret: bucket, key: aws}, caSecret: minio}}
    asserts:
      - matchRegex: {path: 'data["100.properties"]', pattern: "\nweir.remote.storage.credentials.file=/etc/weir-store/credentials\n"}
        template: settings.yaml
      - contains: &volume
          path: spec.template.spec.volumes
          content:
            name: store
            projected:
              sources:
                - secret: {name: bucket, items: [{key: aws, path: credentials}]}
                - secret: {name: minio, items: [{key: ca.crt, path: ca.crt}]}
        template: nodes.yaml
        documentSelector: &broker {path: metadata.name, value: weir-broker}
      - contains: &mount
          path: "spec.template.spec.containers[0].volumeMounts"
          content: {name: store, mountPath: /etc/weir-store, readOnly: true}
        template: nodes.yaml
        documentSelector: *broker
      - contains: {path: "spec.template.spec.containers[0].env", content: {name: AWS_CA_BUNDLE, value: /etc/weir-store/ca.crt}}
        template: nodes.yaml
        documentSelector: *broker
      - notExists: {path: "spec.template.spec.containers[0].envFrom"}
        template: nodes.yaml
      - notExists: {path: spec.template.spec.volumes}
        template: nodes.yaml
        documentSelector: {path: metadata.name, value: weir-controller}
      - contains: *volume
        template: new-release.yaml
        documentSelector: *job
      - contains: *mount
        template: new-release.yaml
        documentSelector: *job
  - it: the service account gets an identity, which the upgrade check does not need
    set:
      tieredStorage: {url: "gs://logs", instanceMetadata: true}
      serviceAccount: {annotations: {iam.gke.io/gcp-service-account: weir@example.iam.gserviceaccount.com}}
    asserts:
      - equal: {path: metadata.annotations, value: {iam.gke.io/gcp-service-account: weir@example.iam.gserviceaccount.com}}
        template: account.yaml
        documentSelector: {path: kind, value: ServiceAccount}
      - matchRegex: {path: 'data["100.properties"]', pattern: "\nweir.remote.storage.instance.metadata.enable=true\n"}
        template: settings.yaml
      - contains: {path: "spec.template.spec.containers[0].args", content: --files-may-be-missing}
        template: new-release.yaml
        documentSelector: *job
  - it: a URL with credentials is rejected
    template: settings.yaml
    set: {tieredStorage.url: "s3://key:secret@logs"}
    asserts: [{failedTemplate: {errorPattern: "tieredStorage.url"}}]
  - it: an endpoint needs a bucket
    template: settings.yaml
    set: {tieredStorage.endpoint: "http://minio:9000"}
    asserts: [{failedTemplate: {errorPattern: "set tieredStorage.url"}}]
  - it: a key needs a Secret
    template: settings.yaml
    set: {tieredStorage: {url: "s3://logs", credentials: {key: aws}}}
    asserts: [{failedTemplate: {errorPattern: "set tieredStorage.credentials.secret"}}]
  - it: an authority applies only to S3
    template: settings.yaml
    set: {tieredStorage: {url: "az://logs", caSecret: minio}}
    asserts: [{failedTemplate: {errorPattern: "caSecret applies only to S3"}}]
  - it: the settings cannot disable what the values enable
    template: settings.yaml
    set: {tieredStorage.url: "s3://logs", settings: {remote.log.storage.system.enable: false}}
    asserts: [{failedTemplate: {errorPattern: "remove one of them"}}]
  - it: brokers and controllers get the same path of replication
    template: settings.yaml
    values: [../ci/zones-values.yaml]
    asserts:
      - matchRegex: {path: 'data["0.properties"]', pattern: "\nweir.replication.via=auto\n"}
      - matchRegex: {path: 'data["100.properties"]', pattern: "\nweir.replication.via=auto\nweir.zone.subnets=10.0.0.0/20=a,10.0.16.0/20=b"}
  - it: replication through the bucket needs a bucket
    values: [../ci/zones-values.yaml]
    set: {tieredStorage.url: ""}
    template: settings.yaml
    asserts:
      - failedTemplate: {errorPattern: "weir.replication.via needs a bucket"}
