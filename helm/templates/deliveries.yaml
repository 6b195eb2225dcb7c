{{- /* Creates the deliveries of the values, or makes them match. Each command gets only the secrets of its delivery. */}}
{{- /* A new standby gets them from its primary. */}}
{{- with and (not (and .Release.IsInstall (.Values.standby).secret)) (.Values.deliveries).definitions }}
{{- $commands := list }}{{ $variables := list }}
{{- range $name, $definition := . }}
{{- $words := list "delivery" "apply" }}{{ $own := dict }}
{{- range $setting, $value := $definition.settings }}
{{- /* Kubernetes would replace $(NAME) in an argument, and turns $$ into $. */}}
{{- $words = append $words (printf "--set=%s=%s" $setting (include "weir.value" $value) | replace "$" "$$") }}
{{- end }}
{{- range $secret, $from := $definition.secrets }}
{{- $variable := printf "SECRET_%d" (len $own) }}{{ $own = set $own $variable $from }}
{{- $words = append $words (printf "--secret=%s=env:%s" $secret $variable) }}
{{- end }}
{{- if $definition.force }}{{ $words = append $words "--force" }}{{ end }}
{{- $commands = append $commands (concat $words (list "--" $name)) }}{{ $variables = append $variables $own }}
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "weir.name" $ }}-deliveries
  labels: {{- include "weir.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    # Runs after the job for users.
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # A new cluster takes a while to become available.
  backoffLimit: 8
  template:
    metadata:
      labels: {{- include "weir.labels" $ | nindent 8 }}
        app.kubernetes.io/component: deliveries
    spec: {{- include "weir.commands" (dict "root" $ "commands" $commands "variables" $variables) | nindent 6 }}
{{- end }}
