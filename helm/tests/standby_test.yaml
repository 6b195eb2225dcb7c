suite: standby
release: {name: weir, namespace: kafka}
templates: [standby.yaml, deliveries.yaml]
tests:
  - it: the default values create no pair
    asserts: &nothing
      - hasDocuments: {count: 0}
  - it: an upgrade with older values does the same
    set: {standby: null}
    asserts: *nothing
  - it: a job creates the pair with the files of the Secret
    template: standby.yaml
    set: {standby: {secret: east, linkBack: true, settings: {partner.wait.ms: -1}}}
    asserts:
      - equal:
          path: "spec.template.spec.containers[0].args"
          value: [mirror, create, --standby, --from=/etc/weir-link/primary.properties, --back=/etc/weir-link/standby.properties, --set=partner.wait.ms=-1, --, dr]
      - contains: {path: spec.template.spec.volumes, content: {name: link, secret: {secretName: east}}}
      - contains:
          path: "spec.template.spec.containers[0].volumeMounts"
          content: {name: link, mountPath: /etc/weir-link, readOnly: true}
  - it: a new standby gets its deliveries from the primary
    template: deliveries.yaml
    set: {standby: {secret: east}, deliveries: {allowedDestinations: ["s3://lake/"], definitions: {d: {settings: {topic: t, to: "s3://lake/t"}}}}}
    asserts: *nothing
