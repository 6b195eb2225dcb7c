apiVersion: v1
kind: ServiceAccount
metadata: {{- include "weir.metadata" (list . "") | nindent 2 }}
  {{- with (.Values.serviceAccount).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- if or .Values.broker.volume.autoscaling.enabled (include "weir.maintenanceSeconds" .) }}
---
# Brokers only have permission to expand their own volumes, and to see whether a rollout is in progress.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "weir.metadata" (list . "") | nindent 2 }}
rules:
  {{- if .Values.broker.volume.autoscaling.enabled }}
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, patch]
    resourceNames:
    {{- range $set := include "weir.sets" . | fromYamlArray }}
    {{- if contains "broker" $set.roles }}
    {{- range $ordinal := until (int $set.limit) }}
      - data-{{ include "weir.name" $ }}-{{ $set.name }}-{{ add $set.first $ordinal }}
    {{- end }}
    {{- end }}
    {{- end }}
  {{- end }}
  {{- if include "weir.maintenanceSeconds" . }}
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get]
    resourceNames: [{{ include "weir.name" . }}-broker, {{ include "weir.name" . }}-node]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "weir.metadata" (list . "") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "weir.name" . }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "weir.name" . }}, namespace: {{ .Release.Namespace }}}
{{- end }}
