image: {repository: registry.example.com/weir, digest: "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855", pullSecrets: [registry]}
combined: true
controller: {replicas: 5, podSpec: {priorityClassName: high}}
broker:
  replicas: 7
  volume: {size: 1Ti, storageClass: fast, autoscaling: {enabled: true, targetPercent: 70, maxSize: 8Ti}}
  canaries: 1
  autoscaling: {enabled: true, maxReplicas: 12}
  podSpec: {nodeSelector: {disk: nvme}, tolerations: [{key: kafka, operator: Exists}], priorityClassName: high}
  podLabels: {team: data}
  podAnnotations: {note: "yes"}
settings: {log.retention.hours: 72, log.retention.bytes: 107374182400, auto.create.topics.enable: false, compression.type: zstd}
external: {type: LoadBalancer, host: "b{id}.kafka.example.com", hosts: {100: 192.0.2.10}, annotations: {external-dns.alpha.kubernetes.io/hostname: "b{id}.kafka.example.com"}, sourceRanges: [192.0.2.0/24]}
tieredStorage: {url: "s3://logs/weir", endpoint: "https://minio.example.com:9000", region: eu-west-1, credentials: {secret: bucket, key: credentials}, caSecret: minio}
serviceAccount: {annotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::123456789012:role/weir"}}
monitoring: {serviceMonitor: true, alerts: true, dashboards: true, labels: {release: prometheus}}
schemaRegistry: {enabled: true, allowedFrom: [{podSelector: {matchLabels: {team: orders}}}, {ipBlock: {cidr: 192.0.2.0/24}}]}
aws: {enabled: true, clusterName: orders, hosts: [streams.example.com], allowedFrom: [{namespaceSelector: {}}]}
deliveries:
  allowedDestinations: ["s3://lake/", "postgres://db.example.com/"]
  credentialsSecret: grants
  definitions:
    clicks: {settings: {topic: clicks, to: "s3://lake/clicks", credentials: lake, tasks: 2}, force: true}
    orders: {settings: {topic: orders, to: "postgres://db.example.com/shop", table: orders, user: weir}, secrets: {password: {secret: db, key: password}}}
  workers:
    replicas: 2
    serviceAccount: {annotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::123456789012:role/lake"}}
    allowedTo: [{ipBlock: {cidr: 192.0.2.0/24}}]
    podSpec: {priorityClassName: low}
    podLabels: {team: data}
    podAnnotations: {note: "yes"}
