suite: standby
release: {name: weir, namespace: kafka}
templates: [reconciler.yaml]
tests:
  - it: the default values create no pair
    documentSelector: &reconciler {path: kind, value: Deployment}
    asserts: &nothing
      - notContains: {path: "spec.template.spec.containers[0].args", content: --standby=dr}
  - it: an upgrade with older values does the same
    set: {standby: null}
    documentSelector: *reconciler
    asserts: *nothing
  - it: the reconciler creates the pair with the files of the Secret
    set: {standby: {secret: east, linkBack: true, settings: {partner.wait.ms: -1}}}
    documentSelector: *reconciler
    asserts:
      - contains: {path: "spec.template.spec.containers[0].args", content: --standby=dr}
      - contains: {path: "spec.template.spec.containers[0].args", content: --primary-config=/etc/weir-link/primary.properties}
      - contains: {path: "spec.template.spec.containers[0].args", content: --standby-config=/etc/weir-link/standby.properties}
      - contains: {path: "spec.template.spec.containers[0].args", content: --standby-settings=/etc/weir-standby/settings.json}
      - contains: {path: spec.template.spec.volumes, content: {name: link, secret: {secretName: east, optional: true}}}
      - contains:
          path: "spec.template.spec.containers[0].volumeMounts"
          content: {name: link, mountPath: /etc/weir-link, readOnly: true}
  - it: a password among the settings is in a Secret
    set: &password {standby: {secret: east, settings: {sasl.password: s3cret, partner.wait.ms: 3000000}}}
    documentSelector: {path: kind, value: Secret}
    asserts:
      - equal: {path: 'data["settings.json"]', value: '{"partner.wait.ms":"3000000","sasl.password":"s3cret"}', decodeBase64: true}
  - it: the pod has only the name of that Secret
    set: *password
    documentSelector: *reconciler
    asserts:
      - notMatchRegex: {path: "spec.template.spec.containers[0].args[*]", pattern: s3cret}
      - contains: {path: spec.template.spec.volumes, content: {name: standby, secret: {secretName: weir-standby-settings}}}
