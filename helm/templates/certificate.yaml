{{- /* The nodes' certificate, which cert-manager issues and renews. A wildcard name covers all pods, so adding pods
needs no new certificate. */}}
{{- $certificate := (.Values.security).certificate | default dict }}
{{- if ($certificate.issuer).name }}
{{- $name := include "weir.name" . }}{{ $domain := printf "%s.svc.%s" .Release.Namespace .Values.clusterDomain }}
{{- $hosts := $certificate.hosts }}
{{- if and .Values.external.type (not .Values.security.externalSecret) }}
{{- $hosts = append $hosts ((.Values.external.bootstrap).host | default "") }}
{{- range $set := include "weir.sets" . | fromYamlArray }}
{{- if contains "broker" $set.roles }}
{{- range $ordinal := until (int $set.limit) }}
{{- $hosts = append $hosts (include "weir.externalHost" (dict "root" $ "id" (add $set.first $ordinal))) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- $names := list (printf "*.%s-nodes.%s" $name $domain) (printf "%s.%s" $name $domain) (printf "%s.%s.svc" $name .Release.Namespace) (printf "%s.%s" $name .Release.Namespace) $name }}
{{- $addresses := list }}
{{- range compact $hosts | uniq }}
{{- if or (contains ":" .) (regexMatch "^[0-9.]+$" .) }}{{ $addresses = append $addresses . }}{{ else }}{{ $names = append $names . }}{{ end }}
{{- end }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "weir.metadata" (list . "") | nindent 2 }}
spec:
  secretName: {{ $name }}-certificate
  issuerRef: {{- toYaml $certificate.issuer | nindent 4 }}
  commonName: {{ include "weir.nodeName" . }}
  dnsNames: {{- toYaml $names | nindent 4 }}
  {{- with $addresses }}
  ipAddresses: {{- toYaml . | nindent 4 }}
  {{- end }}
  # Nodes are servers and clients of each other.
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, encoding: PKCS8, rotationPolicy: Always}
  # The key and certificates share one file, so that they are updated atomically.
  additionalOutputFormats: [{type: CombinedPEM}]
{{- end }}
