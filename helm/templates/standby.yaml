{{- /* Makes a new cluster the standby of another. Upgrades leave the pair alone, because the roles may have changed. */}}
{{- if (.Values.standby).secret }}
{{- $standby := .Values.standby }}
{{- $words := list "mirror" "create" "--standby" "--from=/etc/weir-link/primary.properties" }}
{{- if $standby.linkBack }}{{ $words = append $words "--back=/etc/weir-link/standby.properties" }}{{ end }}
{{- range $setting, $value := $standby.settings }}
{{- /* Kubernetes would replace $(NAME) in an argument, and turns $$ into $. */}}
{{- $words = append $words (printf "--set=%s=%s" $setting (include "weir.value" $value) | replace "$" "$$") }}
{{- end }}
{{- $words = concat $words (list "--" ($standby.mirror | default "dr")) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "weir.name" . }}-standby
  labels: {{- include "weir.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install
    # Runs after the job for users.
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # A new cluster takes a while to become available.
  backoffLimit: 8
  template:
    metadata:
      labels: {{- include "weir.labels" . | nindent 8 }}
        app.kubernetes.io/component: standby
    spec: {{- include "weir.commands" (dict "root" . "commands" (list $words) "link" $standby.secret) | nindent 6 }}
{{- end }}
