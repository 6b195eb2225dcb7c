{{- if (.Values.broker.autoscaling).enabled }}
{{- $name := printf "%s-autoscaler" (include "weir.name" .) }}{{ $set := printf "%s-broker" (include "weir.name" .) }}
{{- $scaling := .Values.broker.autoscaling }}
{{- $command := list "cluster" "autoscale" $set "--min" (toString (int .Values.broker.replicas)) "--max" (toString (int $scaling.maxReplicas)) "--interval" (printf "%ds" (int ($scaling.intervalSeconds | default 30))) }}
{{- /* Another name keeps the pod out of the Services and disruption budgets of the nodes. */}}
{{- $selector := dict "app.kubernetes.io/name" (printf "%s-autoscaler" .Chart.Name) "app.kubernetes.io/instance" .Release.Name }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "weir.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- include "weir.labels" . | nindent 4 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get, patch], resourceNames: [{{ $set }}]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "weir.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace }}}
---
# Adds brokers when the load needs them, and drains a broker before it removes it.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "weir.labels" . | nindent 4 }}
    app.kubernetes.io/component: autoscaler
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- toYaml $selector | nindent 8 }}
    spec: {{- include "weir.commands" (dict "root" . "commands" (list $command) "restartPolicy" "Always" "account" $name) | nindent 6 }}
{{- end }}
