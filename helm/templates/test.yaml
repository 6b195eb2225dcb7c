# `helm test` writes a record to all replicas and reads it back.
{{- $topic := printf "%s-helm-test" (include "weir.name" .) }}
{{- $pod := include "weir.jobPod" (dict "root" . "component" "test" "steps" (list
    (dict "args" (list "topic" "create" $topic "--if-not-exists"))
    (dict "args" (list "produce" $topic "--value" "hello"))
    (dict "args" (list "consume" $topic "--from" "earliest" "--max" "1" "--timeout" "30"))
    (dict "args" (list "topic" "delete" $topic)))) | fromYaml }}
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
apiVersion: v1
kind: Pod
metadata: {{- merge (dict "annotations" $hook) $pod.metadata (include "weir.metadata" (list . "-test") | fromYaml) | toYaml | nindent 2 }}
spec: {{- toYaml $pod.spec | nindent 2 }}
