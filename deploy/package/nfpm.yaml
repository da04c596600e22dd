# The deb and rpm packages; deploy/release sets the variables.
name: walrelay
arch: ${ARCH}
version: ${VERSION}
maintainer: The walrelay authors <walrelay@users.noreply.github.com>
description: |
  Streams a PostgreSQL database into Kafka, exactly once.
  Committed changes and outbox rows become records, in commit order.
homepage: https://github.com/walrelay/walrelay
license: Apache-2.0
section: database
overrides:
  deb:
    depends: [passwd]
    recommends: [ca-certificates]
  rpm:
    depends: [shadow-utils]
    recommends: [ca-certificates]
contents:
  - {src: "${BINARY}", dst: /usr/bin/walrelay, expand: true, file_info: {mode: 0755}}
  - {src: deploy/systemd/walrelay.service, dst: /usr/lib/systemd/system/walrelay.service, file_info: {mode: 0644}}
  - {src: deploy/systemd/walrelay@.service, dst: /usr/lib/systemd/system/walrelay@.service, file_info: {mode: 0644}}
  - {src: LICENSE, dst: /usr/share/doc/walrelay/copyright, file_info: {mode: 0644}}
  - {src: deploy/walrelay.yaml, dst: /usr/share/doc/walrelay/walrelay.yaml, file_info: {mode: 0644}}
  - {dst: /etc/walrelay, type: dir, file_info: {mode: 0750, group: walrelay}}
  - {src: deploy/package/walrelay.yaml, dst: /etc/walrelay/walrelay.yaml, type: config|noreplace, file_info: {mode: 0640, group: walrelay}}
scripts:
  preinstall: deploy/package/preinstall
  postinstall: deploy/package/postinstall
  preremove: deploy/package/preremove
  postremove: deploy/package/postremove
