apiVersion: v2
name: tidemill-operator
description: The Tidemill operator. It requires the tidemill-crds chart.
type: application
version: 0.7.0
appVersion: "0.7.0"
kubeVersion: ">=1.33.0-0"
