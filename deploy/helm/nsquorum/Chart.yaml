apiVersion: v2
name: nsquorum
description: A replicated message queue that speaks NSQ's protocol
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.30.0-0"
keywords: [nsq, queue, messaging]
