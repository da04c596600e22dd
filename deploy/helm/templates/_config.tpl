{{/* Changes a configuration in place, so that sections can be copied from deploy/walrelay.yaml. */}}
{{- define "walrelay.adapt" -}}
{{- /* Helm reads YAML 1.1, in which on, off, yes, no, y and n are booleans. */}}
{{- with get . "dead-letter" }}
{{- if hasKey . "true" }}
{{- if hasKey . "on" }}
{{- fail "dead-letter.on is written both with and without quotes: write \"on\" everywhere" }}
{{- end }}
{{- $_ := set . "on" (get . "true") }}
{{- $_ := unset . "true" }}
{{- end }}
{{- end }}
{{- range $table, $columns := (.source).columns }}
{{- $names := keys (($columns).mask | default dict) }}
{{- range list ($columns).include ($columns).exclude }}
{{- $names = concat $names (kindIs "slice" . | ternary . (list .)) }}
{{- end }}
{{- range $names }}
{{- if has (toString .) (list "true" "false") }}
{{- fail (printf "Helm has read a column of %s in source.columns as %v: put names such as y, n, no and on in quotes" $table .) }}
{{- end }}
{{- end }}
{{- end }}
{{- /* The file's defaults would shut out the probes, and override adminToken. */}}
{{- with .admin }}
{{- if eq (toString .listen) "127.0.0.1:8642" }}
{{- $_ := unset . "listen" }}
{{- end }}
{{- if eq (toString .token) "" }}
{{- $_ := unset . "token" }}
{{- end }}
{{- end }}
{{- end }}
