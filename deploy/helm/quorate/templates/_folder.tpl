{{- /* folder.claim takes a daemon's dictionary with the claim's "name" and the further fields "spec". */}}
{{- define "folder.claim" -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
  annotations:
    # The volumes have the keys and a record of what they have signed, so they outlive the release.
    helm.sh/resource-policy: keep
# Only one pod can mount the volume, even if somebody scales the StatefulSet.
spec: {{- toYaml (merge (dict "accessModes" (list "ReadWriteOncePod")) .spec) | nindent 2 }}
{{- end }}

{{- /* folder.check takes a quorate.json, fits it to a pod, and refuses one that cannot work there. */}}
{{- define "folder.check" }}
{{- if not (or .node .organisation) }}{{ fail "set config to the content of quorate.json" }}{{ end }}
{{- if regexMatch `^[^/]*//[^/@]*:[^/@]*@|[?&]password=` (.database | default "") }}
{{- fail "config.database has a password, which a ConfigMap would expose; set PGPASSWORD in env instead" }}
{{- end }}
{{- include "quorate.fit" (dict "config" . "paths" (list "state" "database" "secret_key" "ledger.policy"
  "ledger.service_key" "admin.key" "ca.chain" "ca.key" "node.tls.certificate" "node.tls.key")) }}
{{- range dig "ledger" "nodes" list . }}
{{- if and (not $.node) (include "quorate.isLoopback" (urlParse .).host) }}
{{- fail (printf "config.ledger.nodes has %s, but the pod has no node; use a URL that other machines reach" .) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* folder.ports takes a quorate.json, and returns the ports of its Service. */}}
{{- define "folder.ports" }}
{{- with .node }}
{{- /* A member's client API stays on loopback until its owner opens it. A replica has nothing else to serve. */}}
{{- if not (and .member (include "quorate.isLoopback" (.listen | default ""))) }}
{{- include "quorate.port" (dict "name" "clients" "field" "node.listen" "listen" .listen) }}
{{- end }}
{{- if .listen_peers }}
{{- include "quorate.port" (dict "name" "peers" "field" "node.listen_peers" "listen" .listen_peers
  "public" (dig "peers" .member "" .)) }}
{{- end }}
{{- end }}
{{- if .organisation }}
{{- $endpoints := dict "https" (.https | default dict) "http" (.http | default dict) }}
{{- with dig "components" "login" dict . }}{{ $_ := set $endpoints "components.login" . }}{{ end }}
{{- range $field, $endpoint := $endpoints }}
{{- include "quorate.port" (dict "name" (splitList "." $field | last) "field" (print $field ".listen")
  "listen" $endpoint.listen "public" $endpoint.url) }}
{{- end }}
{{- end }}
{{- end }}
