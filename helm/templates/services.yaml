# The bootstrap Service for clients. It selects any ready broker.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "weir.name" . }}
  labels: {{- include "weir.labels" . | nindent 4 }}
spec:
  selector: {{- include "weir.selector" . | nindent 4 }}
    weir/broker: "true"
  ports:
    - {name: internal, port: 9092, targetPort: internal}
    {{- if include "weir.isSecured" . }}
    - {name: nodes, port: 9091, targetPort: nodes}
    {{- end }}
    {{- if eq (include "weir.consoleAccess" .) "service" }}
    - {name: console, port: 9644, targetPort: http, appProtocol: https}
    {{- end }}
    {{- if include "weir.hasRegistry" . }}
    - {name: registry, port: 8081, targetPort: registry, appProtocol: {{ include "weir.apiScheme" . }}}
    {{- end }}
    {{- if include "weir.hasAws" . }}
    # No appProtocol, because clients use both HTTP/1.1 and HTTP/2.
    - {name: aws, port: 4567, targetPort: aws}
    {{- end }}
---
# Gives every node a DNS name. This includes nodes that are not ready, because they need the name to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "weir.name" . }}-nodes
  labels: {{- include "weir.labels" . | nindent 4 }}
    weir/nodes: "true"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "weir.selector" . | nindent 4 }}
  ports:
    - {name: internal, port: 9092}
    {{- if include "weir.isSecured" . }}
    - {name: nodes, port: 9091}
    {{- end }}
    - {name: controller, port: 9093}
    - {name: http, port: 9644, targetPort: http}
{{- if .Values.external.type }}
{{- range $set := include "weir.sets" . | fromYamlArray }}
{{- if contains "broker" $set.roles }}
{{- range $ordinal := until (int $set.limit) }}
{{- include "weir.externalService" (dict "root" $ "set" $set "id" (add $set.first $ordinal)) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "weir.externalService" }}
{{- $external := .root.Values.external }}
---
# Exposes one broker to external clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "weir.name" .root }}-external-{{ .id }}
  labels: {{- include "weir.labels" .root | nindent 4 }}
  annotations: {{- toYaml $external.annotations | replace "{id}" (toString .id) | nindent 4 }}
spec:
  type: {{ $external.type }}
  publishNotReadyAddresses: true
  selector: {{- include "weir.podLabels" . | nindent 4 }}
    apps.kubernetes.io/pod-index: {{ .id | quote }}
  {{- if eq $external.type "LoadBalancer" }}
  {{- with $external.sourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- end }}
  ports:
    - name: external
      port: {{ int $external.port }}
      targetPort: external
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add (int $external.firstNodePort) .id }}
      {{- end }}
{{- end }}
