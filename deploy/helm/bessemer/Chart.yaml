apiVersion: v2
name: bessemer
description: A highly available queue and task runner
type: application
version: 0.7.0
appVersion: "0.7.0"
kubeVersion: ">=1.29.0-0"
