{{- /* Allows one eviction at a time: the next pod is evicted only after the previous one has caught up. */}}
{{- $pods := list (dict "name" "brokers" "label" "weir/broker" "value" "true") }}
{{- if not .Values.combined }}
{{- $pods = append $pods (dict "name" "controllers" "label" "app.kubernetes.io/component" "value" "controller") }}
{{- end }}
{{- range $pods }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "weir.metadata" (list $ (printf "-%s" .name)) | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "weir.selector" $ | nindent 6 }}
      {{ .label }}: {{ .value | quote }}
{{- end }}
