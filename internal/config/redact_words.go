package config

// fixedWords are the long words of walrelay's own codes, field names and usual messages.
const fixedWords = `
accepted administrator advanced aggregate approval attached attempts automatic cancelled captured checkpoint
comparing component condition configuration confirmed confluent connecting connector continue continues creating
creation credentials database debezium delivered detached differences disables dismissed duplicates existing failover
finished instance internal listening localhost meanwhile partition partitions password pgbouncer pgoutput
position possible postgresql previous producer prometheus publication publications published reachable
recognised recorded recreated recreating registry rejected released reloaded reordered repaired replaced replication
requests restarting retained retrying sequence snapshot sqlstate standing starting statement stopping streaming
succeeded supabase superuser throttled transactions truncate truncates unmarked unreachable username variable
walrelay warnings
PostgreSQL PgBouncer Debezium`
