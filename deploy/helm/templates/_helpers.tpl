{{/* The labels that select a connector's pods. Takes the root as root and the connector's key as key. */}}
{{- define "walrelay.selector" -}}
app.kubernetes.io/name: walrelay
app.kubernetes.io/instance: {{ quote .root.Release.Name }}
app.kubernetes.io/component: {{ quote .key }}
{{- end }}

{{- define "walrelay.labels" -}}
{{ include "walrelay.selector" . }}
{{- with .group }}
app.kubernetes.io/part-of: {{ quote . }}
{{- end }}
app.kubernetes.io/version: {{ .root.Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .root.Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .root.Chart.Name .root.Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "walrelay.fullname" -}}
{{ printf "%s-%s" .root.Release.Name .key | trunc 63 | trimSuffix "-" }}
{{- end }}

{{/* The configuration: the chart's settings, overridden by the values. Takes root, key and the merged connector c. */}}
{{- define "walrelay.config" -}}
{{- $known := dict "name" .key "admin" (dict "listen" ":8642") }}
{{- if .c.adminToken.name }}
{{- $_ := set $known.admin "token" "${WALRELAY_ADMIN_TOKEN}" }}
{{- end }}
{{- with .c.strimzi }}
{{- if .cluster }}
{{- $tls := dict "ca" (ternary "/etc/strimzi-ca" "/etc/strimzi/ca.crt" (not (empty .trustAllCAs))) }}
{{- $kafka := dict "brokers" (list (printf "%s-kafka-bootstrap:9093" .cluster)) "tls" $tls }}
{{- if and .user (eq .authentication "tls") }}
{{- $_ := set $tls "cert" "/etc/strimzi/user.crt" }}
{{- $_ := set $tls "key" "/etc/strimzi/user.key" }}
{{- else if .user }}
{{- $_ := set $kafka "sasl" (dict "mechanism" "scram-sha-512" "username" .user "password" "${file:/etc/strimzi/password}") }}
{{- end }}
{{- $_ := set $known "kafka" $kafka }}
{{- end }}
{{- end }}
{{- $config := deepCopy .c.config }}
{{- include "walrelay.adapt" $config }}
{{- toYaml (mergeOverwrite $known $config) }}
{{- end }}
