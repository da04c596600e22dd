apiVersion: v2
name: walrelay
description: Streams PostgreSQL databases into Kafka, exactly once
type: application
# Both equal the number that "walrelay version" prints.
version: 0.12.0
appVersion: 0.12.0
kubeVersion: ">=1.27.0-0"
home: https://github.com/walrelay/walrelay
sources: [https://github.com/walrelay/walrelay]
keywords: [postgresql, kafka, cdc, outbox]
