{{- /* A release that began with 0.3 stores the number of brokers, so a rollback can lower it. */}}
{{- with include "weir.keptReplicas" . }}
{{- $name := include "weir.name" $ }}
{{- $hook := dict "helm.sh/hook" "pre-rollback" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $rules := list (include "weir.setsRule" $ | fromYaml) }}
{{- include "weir.account" (dict "root" $ "suffix" "-rollback" "rules" $rules "annotations" (merge (dict "helm.sh/hook-weight" "-1") $hook)) }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "weir.metadata" (list $ "-rollback") | nindent 2 }}
  annotations: {{ toJson $hook }}
spec:
  backoffLimit: 0
  {{- $step := dict "args" (list "cluster" "pre-rollback" (printf "%s-broker" $name) "--pods" . "--timeout" "604800") }}
  template: {{- include "weir.jobPod" (dict "root" $ "component" "rollback" "account" (printf "%s-rollback" $name) "steps" (list $step)) | nindent 4 }}
{{- end }}
