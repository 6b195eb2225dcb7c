{{- /* Rejects a release that cannot start, before any pod is replaced. The job pulls the new image and validates the
settings of the first node of each set. Argo CD runs it before every sync, including the first, so it needs no other
object of the release. Tools that only render the chart always get its first step, which does the work of `lookup`. */}}
{{- if or .Values.upgradeCheckSeconds .Release.IsInstall }}
{{- $name := include "weir.name" . }}
{{- $hook := dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $words := concat (list "cluster" "pre-upgrade") (include "weir.releaseArguments" . | fromJsonArray) }}
{{- $words = append $words (printf "--cluster-id=%s" (include "weir.clusterId" .) | include "weir.argument") }}
{{- if not (include "weir.keptReplicas" .) }}{{ $words = append $words "--omits-replicas" }}{{ end }}
{{- $steps := list (dict "args" $words) }}
{{- range $set := ternary (include "weir.sets" . | fromYamlArray) list (gt (int .Values.upgradeCheckSeconds) 0) }}
{{- $words := list "server" "--check" "--as-super-user" }}
{{- /* The check must not fail because cert-manager has not issued the certificate yet, or because the job lacks the
identity of the brokers' service account. */}}
{{- $store := $.Values.tieredStorage | default dict }}
{{- if or (and (include "weir.isSecured" $) (not $.Values.security.certificate.secret)) (and $store.url (not ($store.credentials).secret)) }}
{{- $words = append $words "--files-may-be-missing" }}
{{- end }}
{{- $properties := include "weir.properties" (dict "root" $ "set" $set "id" (int $set.first) "precedesRelease" true) }}
{{- $words = concat $words (list "--properties" (printf "%s\n" $properties | include "weir.argument")) }}
{{- /* The node settings refer to these variables. */}}
{{- $steps = append $steps (dict "args" $words "env" (fromYamlArray "[{name: RACK, value: ''}, {name: MACHINE, value: 127.0.0.1}]")) }}
{{- end }}
{{- $rules := list (include "weir.setsRule" . | fromYaml) }}
{{- $rules = append $rules (dict "apiGroups" (list "") "resources" (list "configmaps") "verbs" (list "get") "resourceNames" (list $name)) }}
{{- include "weir.account" (dict "root" . "suffix" "-check" "rules" $rules "annotations" (merge (dict "helm.sh/hook-weight" "-1") $hook)) }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "weir.metadata" (list . "-check") | nindent 2 }}
  annotations: {{ toJson $hook }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ int .Values.upgradeCheckSeconds | default 240 }}
  {{- $pod := dict "root" . "component" "check" "account" (printf "%s-check" $name) "steps" $steps }}
  template: {{- include "weir.jobPod" (merge $pod (dict "usesStore" true "isNode" true "precedesRelease" true)) | nindent 4 }}
{{- end }}
