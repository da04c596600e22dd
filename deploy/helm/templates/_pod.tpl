{{/* The pod of a connector or of one of its Jobs. Takes scope (root, key and c) and command, a list of arguments. */}}
{{- define "walrelay.pod" -}}
{{- $root := .scope.root }}
{{- $c := .scope.c }}
{{- $fullname := include "walrelay.fullname" .scope -}}
automountServiceAccountToken: false
{{- with $c.serviceAccountName }}
serviceAccountName: {{ . }}
{{- end }}
{{- with $root.Values.imagePullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $c.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
# More than stop-timeout, so that the last batch is committed and confirmed.
terminationGracePeriodSeconds: 30
securityContext:
  runAsNonRoot: true
  {{- if not $root.Values.openshift }}
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  {{- end }}
  seccompProfile: {type: RuntimeDefault}
{{- with $c.sidecars }}
# As native sidecars, they start before walrelay, stop after it, and let a Job finish.
initContainers:
  {{- range . }}
  - {{- toYaml (set (deepCopy .) "restartPolicy" "Always") | nindent 4 }}
  {{- end }}
{{- end }}
containers:
  - name: walrelay
    image: "{{ $root.Values.image.repository }}:{{ $root.Values.image.tag | default $root.Chart.AppVersion }}"
    imagePullPolicy: {{ $root.Values.image.pullPolicy }}
    args: [{{ join ", " .command }}, -c, /etc/walrelay/walrelay.yaml]
    {{- if or $c.env $c.adminToken.name $c.tmpSizeLimit }}
    env:
      {{- with $c.adminToken }}
      {{- if .name }}
      - name: WALRELAY_ADMIN_TOKEN
        valueFrom: {secretKeyRef: {name: {{ .name }}, key: {{ .key | default "token" }}}}
      {{- end }}
      {{- end }}
      {{- with $c.env }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- with $c.tmpSizeLimit }}
      - {name: WALRELAY_TMP_LIMIT, value: "{{ . }}B"}
      {{- end }}
    {{- end }}
    {{- with $c.envFrom }}
    envFrom: {{- toYaml . | nindent 6 }}
    {{- end }}
    {{- if eq (first .command) "run" }}
    ports:
      - {name: http, containerPort: 8642}
    livenessProbe:
      httpGet: {path: /healthz, port: http}
      periodSeconds: 10
      timeoutSeconds: 5
      failureThreshold: 6
    readinessProbe:
      httpGet: {path: /readyz, port: http}
      periodSeconds: 5
      timeoutSeconds: 5
    {{- end }}
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities: {drop: [ALL]}
    {{- with $c.resources }}
    resources: {{- toYaml . | nindent 6 }}
    {{- end }}
    volumeMounts:
      - {name: config, mountPath: /etc/walrelay, readOnly: true}
      - {name: tmp, mountPath: /tmp}
      {{- if $c.strimzi.cluster }}
      - {name: strimzi, mountPath: /etc/strimzi, readOnly: true}
      {{- if $c.strimzi.trustAllCAs }}
      - {name: strimzi-ca, mountPath: /etc/strimzi-ca, readOnly: true}
      {{- end }}
      {{- end }}
      {{- with $c.volumeMounts }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
volumes:
  - name: config
    configMap: {name: {{ $fullname }}}
  - name: tmp # for large transactions, snapshots and repairs
    emptyDir: { {{- with $c.tmpSizeLimit }}sizeLimit: {{ quote . }}{{ end -}} }
  {{- with $c.strimzi }}
  {{- if .cluster }}
  {{- if .trustAllCAs }}
  - name: strimzi-ca # every key, because that of a former CA has a date in its name
    secret: {secretName: {{ .cluster }}-cluster-ca-cert, defaultMode: 0440}
  {{- end }}
  - name: strimzi
    projected:
      defaultMode: 0440
      sources:
        - secret:
            name: {{ .cluster }}-cluster-ca-cert
            items: [{key: ca.crt, path: ca.crt}]
        {{- if and .user (eq .authentication "tls") }}
        - secret:
            name: {{ .user }}
            items: [{key: user.crt, path: user.crt}, {key: user.key, path: user.key}]
        {{- else if .user }}
        - secret:
            name: {{ .user }}
            items: [{key: password, path: password}]
        {{- end }}
  {{- end }}
  {{- end }}
  {{- with $c.volumes }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with $c.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $c.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $c.affinity }}
affinity: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
