{{- include "weir.checks" . -}}
# The settings for commands, and a file for each node. Commands for a stopped node and the pods of release 0.3 read those.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "weir.metadata" (list . "") | nindent 2 }}
  annotations:
    weir/cluster-id: {{ include "weir.clusterId" . | quote }}
    weir/security: {{ include "weir.securityStage" . }}
data:
{{- if include "weir.isSecured" . }}
  client.properties: |
    {{- include "weir.clientProperties" . | nindent 4 }}
{{- end }}
{{- range $set := include "weir.sets" . | fromYamlArray }}
{{- range $ordinal := until (int $set.limit) }}
{{- $id := add $set.first $ordinal }}
  {{ $id }}.properties: |
    {{- include "weir.properties" (dict "root" $ "set" $set "id" $id) | nindent 4 }}
{{- end }}
{{- end }}
{{- with include "weir.movedSettings" . | fromJson }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "weir.metadata" (list $ "-settings") | nindent 2 }}
data:
  {{- range $name, $value := . }}
  {{ $name }}: {{ b64enc $value | quote }}
  {{- end }}
{{- end }}
