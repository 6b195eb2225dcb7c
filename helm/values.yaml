# Default values. values.schema.json validates every key, and checks node settings against Weir's definitions.

# The chart ignores this. It is for a parent chart with `condition: weir.enabled`.
enabled: true

image:
  # The repository to which you pushed the image from `make package`: registry.example.com/weir
  repository: weir
  # If neither a tag nor a digest (sha256:...) is set, the tag is the chart's appVersion.
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# For small clusters: the controllers are also brokers, and broker.replicas includes them. Cannot change after the
# installation.
combined: false

controller:
  # 1, 3 or 5. Three controllers tolerate one failure. Cannot change after the installation.
  replicas: 3
  volume:
    size: 10Gi
    # Empty: the cluster's default storage class.
    storageClass: ""
  resources:
    requests: {cpu: 100m, memory: 128Mi}
  # Any field of a pod's spec: nodeSelector, tolerations, affinity ... Containers, variables and volumes are merged with the
  # chart's by name. Its container is named weir.
  podSpec: {}
  podLabels: {}
  podAnnotations: {}

broker:
  # After an increase, `weir cluster rebalance` or weir.balancer.mode=balance moves replicas to the new brokers. A
  # decrease first drains the removed brokers; if that is impossible, they stay, and the reconciler reports why.
  replicas: 3
  # The number of brokers follows the load, from `replicas` to `maxReplicas`. It sets weir.balancer.mode=balance.
  # Describe one broker with the settings weir.balancer.broker.*.
  autoscaling:
    enabled: false
    maxReplicas: 9
    intervalSeconds: 30
  volume:
    # The size of new volumes. Like the storage class, it cannot change after the installation.
    size: 100Gi
    # A larger size, to which the brokers expand their volumes without a restart.
    growTo: ""
    storageClass: ""
    # Brokers expand their own claims before a disk is full. The storage class must allow expansion.
    # Values that are set through the AWS APIs or with `weir config set` override these and `size`.
    autoscaling:
      enabled: true
      # The disk usage that triggers an expansion, 10 to 80.
      targetPercent: 60
      maxSize: 1Ti
  resources:
    requests: {cpu: 500m, memory: 512Mi}
  # How long a terminating pod may wait for other replicas, so that produce requests are not rejected.
  shutdownWaitSeconds: 60
  # How long the balancer waits for a broker that a rollout has stopped. 0: as long as for any other broker.
  maintenanceSeconds: 3600
  # Apply changes only to this many brokers, those with the highest ids. 0: all brokers.
  canaries: 0
  podSpec: {}
  podLabels: {}
  podAnnotations: {}

# How long a rollout waits after a pod is ready. It must exceed the time for which DNS caches the pod's former address.
minReadySeconds: 35

# Topics, users, ACLs, quotas, settings of groups, schemas and deliveries, in the format of `weir apply`. The reconciler
# keeps them applied. It revokes the users, ACLs and quotas that it has created when they leave their section. A section
# that is absent revokes nothing, so keep `users: {}` when you remove the last user.
#   topics:
#     orders: {partitions: 12, config: {retention.ms: 7d}}
#   users:
#     billing: {password: {secret: billing, key: password}, consume: {topics: [orders], groups: [billing]}}
apply: {}

# One small pod scales the brokers and applies the objects. It is ready when the cluster is as the values say.
reconciler:
  # true: it takes over the declared objects that exist already, as `weir apply --adopt` does.
  adopt: false
  # true: it also removes the DENY ACLs that leave the values.
  removeDenials: false
  # Kubernetes reports a failure if the wanted state is not reached within this time. The reconciler continues.
  deadlineSeconds: 1800
  # These values also apply to the pods of the jobs. By default, they have the brokers' tolerations.
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {cpu: 500m, memory: 512Mi}
  podSpec: {}
  podLabels: {}
  podAnnotations: {}

# true: the pods keep their volumes but run no node, for the commands of docs/operating/disasters.md.
offline: false

# Before an upgrade replaces a pod, a job pulls the new image and validates the settings. The upgrade fails if the job
# takes longer than this. 0 disables the check.
upgradeCheckSeconds: 240

# Allows an upgrade that can stop a second broker or controller while one is not ready.
upgradeWhileDegraded: false

# Settings for all nodes, as in server.properties: `log.retention.hours: 72`. A change causes a rolling restart.
settings: {}

# Access for clients outside Kubernetes. Each broker gets its own Service.
external:
  # NodePort, LoadBalancer, or ClusterIP for your own gateway. Empty: no external access.
  type: ""
  # The advertised host, where {id} is the node id: "b{id}.kafka.example.com". With NodePort it defaults to the address
  # of the Kubernetes node.
  host: ""
  # Hosts for individual nodes, by id: {100: 192.0.2.10}
  hosts: {}
  port: 9094
  # The port that clients connect to, if it differs from the Service's port, for example behind a gateway.
  # It does not apply to NodePort.
  advertisedPort: 0
  # For one host name: each broker's Service has this port plus its node id, and the broker advertises it.
  firstPort: 0
  # One more Service, on `port`, which leads to any broker. Clients use it as their bootstrap server.
  bootstrap:
    enabled: false
    # Its host name, for cert-manager's certificate.
    host: ""
    # 0: Kubernetes selects one.
    nodePort: 0
    annotations: {}
  # A broker's NodePort is this number plus its node id.
  firstNodePort: 31000
  # With security.migration, each Service has a second port for clients with credentials. It is higher by this number.
  securePortOffset: 500
  # Annotations for the Services, where {id} is the node id:
  # external-dns.alpha.kubernetes.io/hostname: "b{id}.kafka.example.com"
  annotations: {}
  # The address ranges that may connect to a load balancer: [192.0.2.0/24]
  sourceRanges: []

# TLS, authentication and ACLs. All of them require a certificate. Without one, any client that can reach a broker has
# full access.
security:
  certificate:
    # A Secret with tls-combined.pem (the key, then its certificate chain) and ca.crt (the nodes' authority).
    secret: ""
    # false: the Secret has tls.key and tls.crt instead. Nodes read these two only when they start.
    combined: true
    # Alternatively, a cert-manager issuer that creates and renews the certificate.
    issuer: {name: "", kind: Issuer, group: cert-manager.io}
    # The certificate's common name (CN). Any client whose certificate has this name is an administrator. Empty: the
    # name of the Service, weir.NAMESPACE
    commonName: ""
    # Host names and addresses to include in cert-manager's certificate, in addition to those in `external`.
    hosts: []
  # The client protocol: SASL_SSL (SASL over TLS), SSL (client certificates), SASL_PLAINTEXT or PLAINTEXT. Empty:
  # SASL_SSL.
  protocol: ""
  # The protocol for external clients. Empty: the same as `protocol`.
  externalProtocol: ""
  # A Secret with a separate certificate (tls-combined.pem) for external clients, from an authority that they trust.
  externalSecret: ""
  # Client listeners with SASL_SSL also accept MSK's IAM authentication, with keys from `weir user key create`.
  iam: false
  # Enforce the ACLs that `weir acl` manages. false: clients have full access.
  authorizer: true
  # Users that have all permissions, like the nodes: [alice]
  superUsers: []
  # Passwords from Secrets, which are added to apply.users: {alice: {secret: alice, key: password}}. A user who leaves is
  # deleted. Users that the reconciler did not create are not, and neither is the last one unless apply.users is set.
  users: {}
  # Pods authenticate with the tokens of their service accounts.
  serviceAccounts:
    # The issuer of Kubernetes: kubectl get --raw /.well-known/openid-configuration. Empty: no such tokens.
    issuer: ""
    # The audience that a token must have. Empty: the cluster id, NAMESPACE-weir.
    audience: ""
  # Secures a running cluster without an outage, with one upgrade for each step: listeners, nodes and done. Keep the last.
  migration: ""
  # Settings whose values are stored in Secrets, also without a certificate: {weir.remote.backup.key: {secret: backup, key: key}}
  secretSettings: {}

# Keeps the old segments of topics with remote.storage.enable=true in an object store.
tieredStorage:
  # s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX. Empty: no tiered storage.
  url: ""
  # The address of a store that is compatible with S3, or of an Azure storage account: https://minio.example.com:9000
  endpoint: ""
  # The region of an S3 bucket.
  region: ""
  # Without a Secret, brokers use the identity of their service account.
  credentials:
    # A Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
    secret: ""
    # If it is set, only this key of the Secret is used, as weir.remote.storage.credentials.file. Brokers then apply new
    # credentials without a restart.
    key: ""
  # Lets brokers ask the cloud's instance metadata service for credentials. Workload Identity on GKE needs it.
  instanceMetadata: false
  # A Secret with ca.crt, for an S3 endpoint whose certificate is from a private authority.
  caSecret: ""

serviceAccount:
  # Gives the pods an identity in the cloud: {eks.amazonaws.com/role-arn: "arn:aws:iam::123456789012:role/weir"}
  annotations: {}

# The Kubernetes node label that provides a broker's rack. Requires Kubernetes 1.35; on older versions brokers have no
# rack. Kubernetes gives pods only the zone and the region.
rackLabel: topology.kubernetes.io/zone
# true: your own webhook copies rackLabel to the pods, so it can be any label.
rackLabelIsOnPods: false

console:
  # port-forward: only through `kubectl port-forward`. service: also with HTTPS on port 9644 of the Service, which
  # requires security.certificate. disabled: no console.
  access: port-forward

schemaRegistry:
  # Serve the schema registry on port 8081 of the Service. It uses HTTPS if security.certificate is set.
  enabled: false
  # Creates a NetworkPolicy that admits only these peers to that port: [{podSelector: {matchLabels: {team: orders}}}].
  # It admits all peers to the other ports of the brokers, so leave it empty if your own policies protect them.
  allowedFrom: []

aws:
  # Serve the APIs of Kinesis, Firehose and MSK on port 4567 of the Service. With security.certificate, they use HTTPS
  # and need an access key. Without it, they accept any client.
  enabled: false
  # The name of the cluster in the API of MSK. Empty: the name of the Service.
  clusterName: ""
  # Without security.certificate: the host names that clients use, besides those of the Service.
  hosts: []
  # Like schemaRegistry.allowedFrom, for port 4567.
  allowedFrom: []

# Deliveries write topics to data lakes, search indexes, databases and HTTP endpoints.
deliveries:
  # The URL prefixes to which they may write: ["s3://lake/", "s3://hr/ users=User:bob"]. A change causes a rolling restart.
  allowedDestinations: []
  # A Secret with one key NAME.properties for each set of credentials that you grant to deliveries.
  credentialsSecret: ""
  # They are added to apply.deliveries. The reconciler creates them or makes them match, and never deletes one.
  #   clicks:
  #     settings: {topic: clicks, to: "s3://lake/clicks", aws.access.key.id: AKIA..., owner: "User:alice"}
  #     secrets: {aws.secret.access.key: {secret: lake, key: secret-key}}
  #     force: false  # true: store it even if it cannot run yet, for example because its topic is missing
  definitions: {}
  workers:
    # With workers, brokers run no deliveries.
    replicas: 0
    threads: 2
    # The memory for batches. A task reserves 4Mi, and takes more while records wait.
    batchMemory: 512Mi
    resources:
      requests: {cpu: 500m, memory: 640Mi}
    # Gives the workers an identity in the cloud, for granted credentials with node.credentials=true.
    serviceAccount: {annotations: {}}
    # Creates a NetworkPolicy that lets workers reach only the brokers, DNS and these peers:
    # [{ipBlock: {cidr: 192.0.2.0/24}}]
    allowedTo: []
    podSpec: {}
    podLabels: {}
    podAnnotations: {}

# The reconciler makes a new cluster the standby of another Weir cluster. It does that once, and never changes the pair.
standby:
  # A Secret with primary.properties, the client settings for the primary. Its other keys, such as certificates, are files
  # in /etc/weir-link. Empty: no pair.
  secret: ""
  # true: the Secret also has standby.properties, with which the primary reaches this cluster. It needs that unless it
  # runs in the same Kubernetes cluster, with the same authority.
  linkBack: false
  mirror: dr
  # Settings of the mirror: {partner.wait.ms: -1}
  settings: {}

monitoring:
  # Create objects for the Prometheus operator, and dashboards for Grafana's sidecar.
  serviceMonitor: false
  alerts: false
  dashboards: false
  interval: 15s
  # Many Prometheus operators select only objects with a certain label: {release: prometheus}
  labels: {}

# The permanent cluster id. Set it only at installation. Empty: the namespace and name of the release.
clusterId: ""
clusterDomain: cluster.local
fullnameOverride: ""
