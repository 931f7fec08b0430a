apiVersion: v2
name: tidemill-crds
description: Tidemill CustomResourceDefinitions. Uninstalling the release keeps them and every Cluster.
type: application
version: 0.7.0
appVersion: "0.7.0"
kubeVersion: ">=1.33.0-0"
