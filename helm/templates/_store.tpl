{{/* Tiered storage. Values from an older chart have no `tieredStorage`. Controllers only validate the settings of
topics, so they get neither the location nor the credentials. */}}

{{/* Lines of server.properties: {root, set} */}}
{{- define "weir.storeProperties" -}}
{{- $store := .root.Values.tieredStorage | default dict }}
{{- if $store.url }}
remote.log.storage.system.enable=true
{{- if contains "broker" .set.roles }}
{{- range $name := list "url" "endpoint" "region" }}
{{- with get $store $name }}
weir.remote.storage.{{ $name }}={{ . }}
{{- end }}
{{- end }}
{{- if ($store.credentials).key }}
weir.remote.storage.credentials.file=/etc/weir-store/credentials
{{- end }}
{{- if $store.instanceMetadata }}
weir.remote.storage.instance.metadata.enable=true
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* The last items of a container's `env`, and its `envFrom`. */}}
{{- define "weir.storeEnvironment" -}}
{{- $store := .Values.tieredStorage | default dict }}
{{- if $store.caSecret }}
  - {name: AWS_CA_BUNDLE, value: /etc/weir-store/ca.crt}
{{- end }}
{{- if and ($store.credentials).secret (not $store.credentials.key) }}
envFrom:
  - secretRef: {name: {{ $store.credentials.secret | quote }}}
{{- end }}
{{- end }}

{{/* An item of `volumes`, if there are files. It is mounted as a directory, so that pods see new credentials. */}}
{{- define "weir.storeVolume" -}}
{{- $store := .Values.tieredStorage | default dict }}
{{- if or ($store.credentials).key $store.caSecret }}
  - name: store
    projected:
      sources:
        {{- with ($store.credentials).key }}
        - secret: {name: {{ $store.credentials.secret | quote }}, items: [{key: {{ . | quote }}, path: credentials}]}
        {{- end }}
        {{- with $store.caSecret }}
        - secret: {name: {{ . | quote }}, items: [{key: ca.crt, path: ca.crt}]}
        {{- end }}
{{- end }}
{{- end }}

{{- define "weir.storeMount" -}}
{{- if include "weir.storeVolume" . }}
  - {name: store, mountPath: /etc/weir-store, readOnly: true}
{{- end }}
{{- end }}

{{- define "weir.checkStore" -}}
{{- $store := .Values.tieredStorage | default dict }}{{ $credentials := $store.credentials | default dict }}
{{- if and (not $store.url) (or $store.endpoint $store.region $store.instanceMetadata $store.caSecret $credentials.secret) }}
{{- fail "tieredStorage has no effect without a bucket: set tieredStorage.url, for example to s3://BUCKET/weir" }}
{{- end }}
{{- $settings := .Values.settings | default dict }}
{{- $hasBucket := or $store.url (get $settings "weir.replication.bucket.url") }}
{{- if and (has (get $settings "weir.replication.via") (list "bucket" "auto")) (not $hasBucket) }}
{{- fail "settings.weir.replication.via needs a bucket: set tieredStorage.url, for example to s3://BUCKET/weir" }}
{{- end }}
{{- if and $credentials.key (not $credentials.secret) }}
{{- fail "tieredStorage.credentials.key needs a Secret: set tieredStorage.credentials.secret" }}
{{- end }}
{{- if and $store.caSecret (not (hasPrefix "s3://" $store.url)) }}
{{- fail "tieredStorage.caSecret applies only to S3: remove it" }}
{{- end }}
{{- if and $store.url (eq (toString (get (.Values.settings | default dict) "remote.log.storage.system.enable")) "false") }}
{{- fail "settings.remote.log.storage.system.enable is false, but tieredStorage.url is set: remove one of them" }}
{{- end }}
{{- end }}
