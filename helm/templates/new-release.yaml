{{- /* Rejects a release that cannot start, before any pod is replaced. The job pulls the new image and validates the
settings of the first node of each set. */}}
{{- if .Values.upgradeCheckSeconds }}
{{- $commands := list }}
{{- range $set := include "weir.sets" . | fromYamlArray }}
{{- $words := list "server" "--check" }}
{{- /* The check must not fail because cert-manager has not issued the certificate yet, or because the job lacks the
identity of the brokers' service account. */}}
{{- $store := $.Values.tieredStorage | default dict }}
{{- if or (and (include "weir.isSecured" $) (not $.Values.security.certificate.secret)) (and $store.url (not ($store.credentials).secret)) }}
{{- $words = append $words "--files-may-be-missing" }}
{{- end }}
{{- range include "weir.properties" (dict "root" $ "set" $set "id" $set.first) | splitList "\n" | compact }}
{{- $words = concat $words (list "--set" .) }}
{{- end }}
{{- $commands = append $commands $words }}
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "weir.name" . }}-check
  labels: {{- include "weir.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    # Runs before the drain job.
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ int .Values.upgradeCheckSeconds }}
  template:
    metadata:
      labels: {{- include "weir.labels" . | nindent 8 }}
        app.kubernetes.io/component: check
    spec: {{- include "weir.commands" (dict "root" . "commands" $commands "usesStore" true) | nindent 6 }}
{{- end }}
