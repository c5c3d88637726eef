{{- $config := deepCopy .Values.config }}
{{- include "folder.check" $config }}

{{- /* The objects are named after the organisation, so Helm refuses a second release for it in the same namespace. */}}
{{- $owner := coalesce (dig "node" "member" "" $config) (dig "organisation" "name" "" $config) .Release.Name }}
{{- $name := print "quorate-" $owner | trimSuffix "-" }}
{{- /* One probe covers all ports, so it asks for what lasts longest: a service's CRLs, or else OCSP answers. */}}
{{- $ready := "/readyz/ocsp" }}
{{- $disabled := $config.disabled | default list }}
{{- if and $config.database (not (has "crl" $disabled)) }}{{ $ready = "/readyz/crl" }}
{{- else if has "ocsp" $disabled }}{{ $ready = "/readyz/database" }}
{{- end }}
{{- $daemon := dict "root" . "name" $name "config" $config "file" "quorate.json" "replicas" .Values.replicas
  "command" (list "/usr/bin/quorate" "serve" "--config" "quorate.json") "ready" $ready }}
{{- $spec := deepCopy .Values.service }}

{{- if and (not $config.node) (regexMatch "^postgres(ql)?://" ($config.database | default "")) }}
{{- /* The folder has no data of its own. Each instance gets its keys from the Secret, and a volume for its caches. */}}
{{- $_ := required "set secret to the name of a Secret with the files in state" .Values.secret }}
{{- if .Values.shell }}{{ fail "a service on PostgreSQL without a node has no volume for a shell" }}{{ end }}
{{- $_ := set $daemon "links" "state" }}
{{- else }}
{{- if ne (int .Values.replicas) 1 }}
{{- fail "replicas must be 1, because a node and an SQLite database must never run twice" }}
{{- end }}
{{- if or (lt (int .Values.backup.hours) 1) (lt (int .Values.backup.keep) 1) }}
{{- fail "backup.hours and backup.keep must be at least 1" }}
{{- end }}
{{- $scripts := dict }}
{{- range $path, $_ := .Files.Glob "scripts/*" }}
{{- $_ := set $scripts (base $path) (tpl ($.Files.Get $path) $.Values.backup) }}
{{- end }}
{{- $daemon = merge (dict "claim" $name "backups" (print $name "-backups") "scripts" $scripts) $daemon }}
{{- /*
A node becomes ready only after its peers have reached it. While it is not ready, its console says what is wrong, and a
service still serves CRLs. The Service has no other pod to choose, so it always leads to this one.
*/}}
{{- $_ := set $spec "publishNotReadyAddresses" true }}
{{ include "folder.claim" (merge (dict "spec" .Values.volume) $daemon) }}
---
{{ include "folder.claim" (merge (dict "name" $daemon.backups "spec" .Values.backup.volume) $daemon) }}
{{- end }}
---
{{ include "quorate.configMap" $daemon }}
---
{{ include "quorate.service" (merge (dict "ports" (include "folder.ports" $config) "spec" $spec) $daemon) }}
---
{{- if .Values.shell }}
{{- $idle := list "/bin/sh" "-c" "trap exit TERM; sleep infinity & wait" }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-shell
spec: {{- include "quorate.pod" (merge (dict "command" $idle "shell" true) $daemon) | nindent 2 }}
{{- else }}
{{ include "quorate.statefulSet" $daemon }}
{{- end }}
