apiVersion: v2
name: ringmain
description: A message broker that speaks the Kafka protocol
type: application
version: 0.4.0
appVersion: 0.4.0
# The chart reads the pod label apps.kubernetes.io/pod-index.
kubeVersion: ">=1.28.0-0"
annotations:
  artifacthub.io/license: Apache-2.0
