{{- /* The objects are named after the member, so Helm refuses a second release for it in the same namespace. */}}
{{- $name := printf "quorate-%s" (required "set config.member to the member's name" .Values.config.member) | trimSuffix "-" }}
{{- $paths := dict "genesis" "genesis.block" "keys" "/run/quorate" "data" "data" "responder" "responder.pem" }}
{{- $config := merge $paths .Values.config }}
{{- $node := dict "root" . "name" $name "claim" $name "config" $config }}
{{- include "quorate.configMap" $node }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.labels" $node | nindent 4 }}
  annotations:
    # The volume records what the member has signed, so it outlives the release.
    helm.sh/resource-policy: keep
# Only one pod can mount this volume, even if somebody scales the StatefulSet.
spec: {{- toYaml (merge (dict "accessModes" (list "ReadWriteOncePod")) .Values.volume) | nindent 2 }}
---
{{ include "quorate.service" (merge (dict "listeners" (dict "clients" $config.listen) "spec" .Values.service) $node) }}
{{- with $config.listen_peers }}
---
{{- /* A node is ready only once it has reached a quorum, so its peers must reach it before that. */}}
{{- $spec := merge (dict "publishNotReadyAddresses" true) $.Values.peerService }}
{{ include "quorate.service" (merge (dict "name" (print $name "-peers") "listeners" (dict "peers" .) "spec" $spec) $node) }}
{{- end }}
---
{{- if not .Values.task }}
{{ include "quorate.statefulSet" (merge (dict "command" "node" "replicas" 1) $node) }}
{{- else if has .Values.task (list "init" "recover") }}
{{- /* The node's own pod never creates a data directory. After the loss of its volume, it would forget what it signed. */}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ .Values.task }}
  labels: {{- include "quorate.labels" $node | nindent 4 }}
spec:
  backoffLimit: 0
  template:
    spec: {{- include "quorate.pod" (merge (dict "command" (printf "node, %s" .Values.task) "job" true) $node) | nindent 6 }}
{{- else }}
{{- fail (printf "task is %q; it must be init, recover or empty" .Values.task) }}
{{- end }}
