{{/* The name of a connector's Job template. A CronJob's name has at most 52 characters. Takes scope and job. */}}
{{- define "walrelay.jobname" -}}
{{- $name := include "walrelay.fullname" .scope }}
{{- $room := sub 51 (len .job) | int }}
{{- if gt (len $name) $room }}
{{- $name = printf "%s-%s" (trunc (sub $room 9 | int) $name) (sha256sum $name | trunc 8) }}
{{- end }}
{{- printf "%s-%s" $name .job }}
{{- end }}

{{/*
A Job that the operator starts with kubectl create job --from. It is stored as a CronJob that never runs, because a Job
in the chart would run again after a rollback, or whenever a GitOps tool finds it missing. Takes scope, job and command,
and optionally seconds, its time limit.
*/}}
{{- define "walrelay.job" }}
{{- $c := .scope.c }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "walrelay.jobname" . }}
  labels: {{- include "walrelay.labels" .scope | nindent 4 }}
spec:
  suspend: true
  schedule: "0 0 31 2 *" # February 31, in case somebody resumes it
  jobTemplate:
    spec:
      # Neither a retry nor a pod that was pending may run long after the operator has asked for it.
      backoffLimit: 0
      activeDeadlineSeconds: {{ .seconds | default 600 }}
      template:
        metadata:
          labels:
            # With the connector's name, its Service and its disruption budget would select the pod.
            app.kubernetes.io/name: walrelay-{{ .job }}
            app.kubernetes.io/instance: {{ quote .scope.root.Release.Name }}
            app.kubernetes.io/component: {{ quote .scope.key }}
            {{- with $c.podLabels }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with $c.podAnnotations }}
          annotations: {{- toYaml . | nindent 12 }}
          {{- end }}
        spec:
          restartPolicy: Never
          {{- include "walrelay.pod" . | nindent 10 }}
{{- end }}
