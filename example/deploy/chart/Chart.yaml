apiVersion: v2
name: connect
description: Runs a Connect service as a StatefulSet
version: 0.5.0
# Pod ordinals are member IDs, so they must start at 1.
kubeVersion: ">=1.31.0-0"
