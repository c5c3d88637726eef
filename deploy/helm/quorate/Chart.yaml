apiVersion: v2
name: quorate
description: The folder of a Quorate organisation, with its node, its service or both
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.29.0-0"
dependencies:
  - {name: common, version: 0.1.0, repository: "file://../common"}
