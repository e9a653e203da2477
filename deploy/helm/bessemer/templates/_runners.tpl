{{/* The name differs from the nodes', so that their Services, budget and policy omit runners. */}}
{{- define "bessemer.runnerSelector" -}}
app.kubernetes.io/name: bessemer-runner
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* `runners` as JSON, with the defaults, the objects' `name` and the whole `config` of each pool. */}}
{{- define "bessemer.pools" -}}
{{- $pools := dict }}
{{- range $name, $given := .Values.runners }}
  {{- $pool := $.Files.Get "files/runner-defaults.yaml" | fromYaml }}
  {{- range $key, $value := $given }}{{ $_ := set $pool $key $value }}{{ end }}
  {{- $_ := set $pool "name" (printf "%s-runner-%s" $.Release.Name $name) }}
  {{- $_ := set $pool "url" ($pool.url | default (printf "https://%s.%s.svc:8080" $.Release.Name $.Release.Namespace)) }}
  {{- /* KEDA prefixes the name with keda-hpa-, and refuses more than 63 characters. */}}
  {{- if and $pool.keda (gt (len $pool.name) 54) }}
    {{- fail (printf "%s has more than the 54 characters that KEDA allows. Shorten the pool's name" $pool.name) }}
  {{- end }}
  {{- if and $pool.keda (hasKey $given "replicas") }}
    {{- fail (printf "runners.%s has both replicas and keda. Remove one" $name) }}
  {{- end }}
  {{- if gt (int $pool.keda.min) (int $pool.keda.max) }}
    {{- fail (printf "runners.%s.keda.min is above max. Lower it" $name) }}
  {{- end }}
  {{- /* The pod is the boundary of its tasks, and has no privileges to isolate them further. */}}
  {{- $config := dict "nodes" $pool.url "pools" (list $name) "slots" $pool.slots "drain_on_stop_ms" (mul $pool.drainSeconds 1000) "insecure_tasks" true "ca_file" "/etc/bessemer/ca.pem" "token_file" "/etc/bessemer/token" "data_dir" "/var/lib/bessemer-runner/data" }}
  {{- range $key, $value := $pool.config }}
    {{- if or (hasKey $config $key) (has $key (list "name" "idle_exit_ms")) }}
      {{- fail (printf "runners.%s.config.%s cannot be set: the chart controls it. Use the pool's slots, url, drainSeconds or keda" $name $key) }}
    {{- end }}
    {{- if has $key (list "task_user" "container_engine") }}
      {{- fail (printf "runners.%s.config.%s needs privileges that the pods lack. Use runners on machines" $name $key) }}
    {{- end }}
    {{- $_ := set $config $key $value }}
  {{- end }}
  {{- $_ := set $pool "config" (merge $config (dict "ops_listen" "0.0.0.0:9080")) }}
  {{- $_ := set $pools $name $pool }}
{{- end }}
{{- toJson $pools }}
{{- end }}
