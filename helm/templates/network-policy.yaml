{{- with (.Values.schemaRegistry).allowedFrom }}
# A policy closes all ports of its pods that it does not list.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "weir.name" $ }}-registry
  labels: {{- include "weir.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "weir.selector" $ | nindent 6 }}
      weir/broker: "true"
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 8081}]
      from: {{- toYaml . | nindent 8 }}
    - ports: [{port: 9091}, {port: 9092}, {port: 9093}, {port: 9644}{{ if $.Values.external.type }}, {port: {{ int $.Values.external.port }}}{{ end }}]
{{- end }}
