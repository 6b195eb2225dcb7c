security:
  certificate: {secret: nodes}
  migration: nodes
  serviceAccounts: {issuer: "https://kubernetes.default.svc"}
external: {type: ClusterIP, host: kafka.example.com, firstPort: 19000, bootstrap: {enabled: true}}
broker: {volume: {growTo: 200Gi}}
apply:
  topics: {orders: {partitions: 12, config: {retention.ms: 7d}}}
  users: {billing: {password: {secret: billing, key: password}, consume: {topics: [orders], groups: [billing]}}}
