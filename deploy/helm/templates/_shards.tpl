{{/*
Fills the dictionary out with every connector, by name: {key, c, group}. c has the defaults merged in. group is the key
under connectors if the connector is one of its shards. Takes root and out.
*/}}
{{- define "walrelay.expand" -}}
{{- $all := list }}
{{- range $key, $own := .root.Values.connectors }}
{{- $c := mergeOverwrite (deepCopy $.root.Values.defaults) (deepCopy ($own | default dict)) }}
{{- if not (hasKey $c "shards") }}
{{- $all = append $all (dict "key" $key "c" $c) }}
{{- end }}
{{- $common := omit $c "shards" }}
{{- range $shard := $c.shards }}
{{- if kindIs "string" $shard }}
{{- $shard = dict "name" $shard }}
{{- end }}
{{- $json := mergeOverwrite (deepCopy $common) (deepCopy (omit $shard "name")) | toJson }}
{{- /* $${ is walrelay's escape. JSON has no raw line break, so one can stand in for it. */}}
{{- $json = $json | replace "$${" "\n" | replace "${SHARD}" $shard.name | replace "\n" "$${" }}
{{- $all = append $all (dict "key" (printf "%s-%s" $key $shard.name) "c" (mustFromJson $json) "group" $key) }}
{{- end }}
{{- end }}
{{- include "walrelay.distinct" (dict "root" .root "all" $all) }}
{{- range $all }}
{{- $_ := set $.out .key . }}
{{- end }}
{{- end }}

{{/* Fails if two connectors of the list all would share their objects, or two shards their checkpoint or database. */}}
{{- define "walrelay.distinct" -}}
{{- $objects := dict }}
{{- $names := dict }}
{{- $sources := dict }}
{{- range .all }}
{{- $fullname := include "walrelay.fullname" (dict "root" $.root "key" .key) }}
{{- if hasKey $objects $fullname }}
{{- fail (printf "two connectors get the name %s: list each shard once, and keep the names within 63 characters" $fullname) }}
{{- end }}
{{- $_ := set $objects $fullname true }}
{{- if .group }}
{{- if gt (len .key) 47 }}
{{- fail (printf "the connector name %s is longer than 47 characters: shorten the shard's name" .key) }}
{{- end }}
{{- $name := .c.config.name | default .key | toString }}
{{- if and (hasKey $names $name) (not (contains "${" $name)) }}
{{- fail (printf "%s and %s have the same config.name, and would share a checkpoint: remove it, or use ${SHARD} in it" (get $names $name) .key) }}
{{- end }}
{{- $_ := set $names $name .key }}
{{- $source := list .group .c.config.source .c.config.outbox .c.env .c.envFrom .c.volumes .c.volumeMounts .c.podAnnotations .c.sidecars | toJson }}
{{- if hasKey $sources $source }}
{{- fail (printf "%s and %s would read the same tables: use ${SHARD} in config.source.dsn, or in the name of its Secret" (get $sources $source) .key) }}
{{- end }}
{{- $_ := set $sources $source .key }}
{{- end }}
{{- end }}
{{- end }}
