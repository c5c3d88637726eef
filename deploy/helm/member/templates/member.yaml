{{- $config := deepCopy .Values.config }}
{{- $node := $config.node | default $config }}
{{- $layout := dict "noun" "serve" "file" "quorate.json" "state" "state" }}
{{- if $config.node }}
{{- include "quorate.checkDatabase" ($config.database | default "") }}
{{- else }}
{{- $_ := required "set secret to the name of a Secret" .Values.secret }}
{{- $layout = dict "noun" "node" "file" "node.json" "state" "data" }}
{{- $paths := dict "genesis" "genesis.block" "keys" "/run/quorate" "data" "data" "responder" "responder.pem" }}
{{- $config = merge $paths $config }}
{{- end }}
{{- $paths := print "node.genesis node.keys node.data node.responder " (include "quorate.servicePaths" .) }}
{{- include "quorate.fit" (dict "config" $config "paths" (splitList " " $paths)) }}

{{- if or (lt (int .Values.backup.hours) 1) (lt (int .Values.backup.keep) 1) }}
{{- fail "backup.hours and backup.keep must be at least 1" }}
{{- end }}
{{- $scripts := dict }}
{{- range $path, $_ := .Files.Glob "scripts/*" }}
{{- $_ := set $scripts (base $path) (tpl ($.Files.Get $path) (merge (dict) $layout $.Values.backup)) }}
{{- end }}

{{- /* The objects are named after the member, so Helm refuses a second release for it in the same namespace. */}}
{{- $name := print "quorate-" (required "set config to the content of node.json or quorate.json" $node.member) }}
{{- $name = trimSuffix "-" $name }}
{{- $daemon := dict "root" . "name" $name "config" $config "file" $layout.file "scripts" $scripts
  "claim" $name "backups" (print $name "-backups") }}
{{- include "quorate.configMap" $daemon }}
---
{{ include "member.claim" (merge (dict "spec" .Values.volume) $daemon) }}
---
{{ include "member.claim" (merge (dict "name" $daemon.backups "spec" .Values.backup.volume) $daemon) }}
---
{{- /*
A node becomes ready only after its peers have reached it. While it is not ready, its console says what is wrong, and a
service still serves CRLs. The Service has no other pod to choose, so it always leads to this one.
*/}}
{{- $spec := merge (dict "publishNotReadyAddresses" true) .Values.service }}
{{ include "quorate.service" (merge (dict "ports" (include "member.ports" $config) "spec" $spec) $daemon) }}
---
{{- if .Values.task }}
{{ include "member.task" $daemon }}
{{- else }}
{{- /*
The daemon's pod never creates a data directory, because after the loss of its volume it would forget what it signed.
No other pod can mount that volume, so the backups run in a second container and not in a CronJob.
*/}}
{{ include "quorate.statefulSet" (merge (dict "replicas" 1 "ready" "/readyz/ocsp"
  "command" (list "/usr/bin/quorate" $layout.noun "--config" $layout.file)
  "sidecar" (list "/bin/sh" "/etc/quorate/config/schedule.sh")) $daemon) }}
{{- end }}
