# The key is the connector's name. Never change it: the slot, publication and checkpoint are named after it. A connector
# can override any key of "defaults". Give a database one connector for its events and one for its tables:
#
# defaults:
#   config:
#     source:
#       dsn: postgres://walrelay:${PGPASSWORD}@shop-rw:5432/shop
#     kafka: {brokers: ["kafka:9092"]}
#   env:
#     - name: PGPASSWORD
#       valueFrom: {secretKeyRef: {name: shop-walrelay, key: password}}
# connectors:
#   shop-events:
#     config:
#       source: {tables: []}
#       outbox: [{table: public.outbox, after: mark}]
#   shop:
#     config:
#       source: {tables: ["public.*", "!public.outbox"]}
#
# With "shards", an entry stands for one connector per shard, named KEY-SHARD. ${SHARD} in any of its values, or in the
# defaults, becomes the shard's name. A shard is a name, or an object with a name and the keys that it overrides. Quote
# names that look like numbers.
#
# connectors:
#   orders:
#     shards: ["001", "002", {name: "003", resources: {limits: {memory: 1Gi}}}]
#     config:
#       source:
#         dsn: postgres://walrelay:${PGPASSWORD}@orders-${SHARD}-rw:5432/orders
#     env:
#       - name: PGPASSWORD
#         valueFrom: {secretKeyRef: {name: "orders-${SHARD}-walrelay", key: password}}
connectors: {}

# Defaults for every connector. Maps are merged, lists are replaced.
defaults:
  # walrelay's configuration; deploy/walrelay.yaml in the repository explains every key. Keep secrets out of it: use
  # ${NAME} for a variable from env or envFrom, and ${file:/path} for a mounted file. The chart sets name and
  # admin.listen. Example: {kafka: {brokers: ["kafka:9092"]}}.
  config: {}

  # For Kafka managed by Strimzi. The CA and the user's certificate or password come from Strimzi's Secrets, which
  # must be in the namespace of this release.
  strimzi:
    # The name of the Kafka object; empty: no Strimzi. Its listener on port 9093 is used, unless config.kafka.brokers
    # is set.
    cluster: ""
    # The name of the KafkaUser object; empty: no authentication.
    user: ""
    # Its authentication.type: tls or scram-sha-512.
    authentication: tls
    # Trust every certificate in the Secret of the cluster CA, instead of only ca.crt. Recommended: while Strimzi
    # replaces the CA, ca.crt is already the new one, and the brokers still use the old one.
    trustAllCAs: false

  # One instance streams, the others stand by.
  replicas: 2

  # Templates of Jobs that have the connector's configuration and secrets. The chart never starts one; you do:
  # kubectl create job NAME --from cronjob/RELEASE-CONNECTOR-check
  jobs:
    # walrelay check --fix. Its log has the scripts that fix the problems; it changes nothing.
    check: false
    # walrelay recover, after a lost slot. There are two templates. Start RELEASE-CONNECTOR-recover-plan first: it
    # changes nothing, and its log has the plan and the losses. RELEASE-CONNECTOR-recover then recovers without asking.
    recover: false
    # Adds --accept-source to both. Set it only if the plan asks for that flag, and unset it after the recovery.
    recoverAcceptSource: false
    # The same for --accept-kafka, which continues on another Kafka cluster or after a topic was deleted.
    recoverAcceptKafka: false
    # walrelay reset --yes, which drops the slots, the publications and the checkpoint. It needs replicas: 0.
    reset: false

  # The Secret key that holds the token for /metrics and /status. Example: {name: shop-walrelay, key: token}.
  adminToken: {}

  # Containers that run beside walrelay, such as Cloud SQL's proxy; also in the Jobs. They need Kubernetes 1.29.
  sidecars: []

  # The limit of /tmp, above which Kubernetes evicts the pod; "" for none. Repairs and the audit take at most three
  # quarters of it. The rest must hold source.spool-limit, and 1 GiB for snapshots.
  tmpSizeLimit: 20Gi

  # Standard container and pod settings.
  env: []
  envFrom: []
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    # A row needs up to four times its size while it passes, and is cut above 100 MiB.
    limits: {memory: 512Mi}
  volumes: []
  volumeMounts: []
  serviceAccountName: ""
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""

image:
  repository: ghcr.io/walrelay/walrelay
  tag: "" # the chart's appVersion
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Let OpenShift assign the user and the groups of the pods, as its restricted policy requires.
openshift: false

# For the Prometheus operator.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
