{{- /* member.claim takes a daemon's dictionary with the claim's "name" and the further fields "spec". */}}
{{- define "member.claim" -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
  annotations:
    # The volumes record what the member has signed, so they outlive the release.
    helm.sh/resource-policy: keep
# Only one pod can mount the volume, even if somebody scales the StatefulSet.
spec: {{- toYaml (merge (dict "accessModes" (list "ReadWriteOncePod")) .spec) | nindent 2 }}
{{- end }}

{{- /* member.ports takes a node.json or a quorate.json, and returns the ports of its Service. */}}
{{- define "member.ports" }}
{{- $node := .node | default . }}
{{- $prefix := ternary "node." "" (hasKey . "node") }}
{{- /* In a quorate.json, the node's client API stays on loopback until its owner opens it. */}}
{{- if not (and .node (include "quorate.isLoopback" ($node.listen | default ""))) }}
{{- include "quorate.port" (dict "name" "clients" "field" (print $prefix "listen") "listen" $node.listen) }}
{{- end }}
{{- with $node.listen_peers }}
{{- include "quorate.port" (dict "name" "peers" "field" (print $prefix "listen_peers") "listen" .
  "public" (dig "peers" $node.member "" $node)) }}
{{- end }}
{{- if .https }}{{ include "quorate.servicePorts" . }}{{ end }}
{{- end }}

{{- /* member.task takes a daemon's dictionary, and returns the object that runs the task in its place. */}}
{{- define "member.task" -}}
{{- $task := .root.Values.task -}}
{{- $commands := dict
  "recover" (list "/usr/bin/quorate" "restore" "--config" .file)
  "restore" (list "/usr/bin/quorate" "restore" "--yes" "--config" .file
    (print "/backups/" (.root.Values.backup.file | default "latest")))
  "shell" (list "/bin/sh" "-c" "trap exit TERM; sleep infinity & wait") -}}
{{- if not (hasKey $commands $task) }}
{{- fail (printf "task is %q; it must be shell, restore, recover or empty" $task) }}
{{- else if and .config.node (eq $task "restore") }}
{{- fail "the task restore is for a node.json; see \"Restore an installation\" in the charts' README" }}
{{- end -}}
{{- $pod := include "quorate.pod" (merge (dict "command" (get $commands $task) "task" true) .) -}}
apiVersion: {{ ternary "v1" "batch/v1" (eq $task "shell") }}
kind: {{ ternary "Pod" "Job" (eq $task "shell") }}
metadata:
  name: {{ .name }}-{{ $task }}
{{- if eq $task "shell" }}
spec: {{- $pod | nindent 2 }}
{{- else }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  backoffLimit: 0
  template:
    spec: {{- $pod | nindent 6 }}
{{- end }}
{{- end }}
