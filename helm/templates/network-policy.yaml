{{- $registry := (.Values.schemaRegistry).allowedFrom }}{{ $aws := (.Values.aws).allowedFrom }}
{{- if or $registry $aws }}
# A policy closes all ports of its pods that it does not list. Policies add up, so one policy covers both APIs.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "weir.metadata" (list . "-apis") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "weir.selector" . | nindent 6 }}
      weir/broker: "true"
  policyTypes: [Ingress]
  ingress:
    {{- if include "weir.hasRegistry" . }}
    - ports: [{port: 8081}]
      {{- with $registry }}
      from: {{- toYaml . | nindent 8 }}
        {{- if ($.Values.apply).schemas }}
        - podSelector:
            matchLabels: {{- include "weir.reconcilerSelector" $ | nindent 14 }}
        {{- end }}
      {{- end }}
    {{- end }}
    {{- if include "weir.hasAws" . }}
    - ports: [{port: 4567}]
      {{- with $aws }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
    - ports: [{port: 9091}, {port: 9092}, {port: 9093}, {port: 9644}{{ if include "weir.migration" . }}, {port: 9090}, {port: 9095}{{ end }}{{ range include "weir.externalListeners" . | fromYamlArray }}, {port: {{ .port }}}{{ end }}]
{{- end }}
