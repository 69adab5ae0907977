apiVersion: v2
name: pawl
description: A coordination service for locks, elections and configuration, with the etcd v3 API
home: https://pawl.invalid/pawl
type: application
version: 1.4.0
appVersion: 1.4.0
keywords: [etcd, raft, locks, configuration]
