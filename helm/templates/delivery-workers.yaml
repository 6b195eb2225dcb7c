{{- if include "weir.hasWorkers" . }}
{{- $workers := .Values.deliveries.workers }}
# Workers have their own identity in the cloud, so they cannot reach the bucket of tiered storage.
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "weir.metadata" (list . "-delivery-worker") | nindent 2 }}
  {{- with ($workers.serviceAccount).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "weir.metadata" (list . "-delivery-worker") | nindent 2 }}
    app.kubernetes.io/component: delivery-worker
spec:
  replicas: {{ int $workers.replicas }}
  # A worker has no probe. One that exits after its start must not replace the others.
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "weir.workerSelector" . | nindent 6 }}
  template:
    metadata: {{- include "weir.podMetadata" (dict "labels" (include "weir.workerSelector" .) "values" $workers) | nindent 6 }}
    {{- $pod := dict "root" . "values" $workers "grants" .Values.deliveries.credentialsSecret "spec" (include "weir.workerSpec" . | fromYaml) }}
    spec: {{- include "weir.pod" (set $pod "steps" (list (include "weir.workerContainer" . | fromYaml))) | nindent 6 }}
{{- with $workers.allowedTo }}
---
# Workers have no port. They reach the brokers, DNS and the listed destinations.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "weir.metadata" (list $ "-delivery-worker") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "weir.workerSelector" $ | nindent 6 }}
  policyTypes: [Ingress, Egress]
  egress:
    - ports: [{port: {{ ternary 9091 9092 (eq (include "weir.nodesUseTls" $) "true") }}}]
      to:
        - podSelector:
            matchLabels: {{- include "weir.selector" $ | nindent 14 }}
              weir/broker: "true"
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    - to: {{- toYaml . | nindent 8 }}
{{- end }}
{{- end }}
