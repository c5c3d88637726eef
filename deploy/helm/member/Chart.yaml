apiVersion: v2
name: quorate-member
description: The node of one member of a Quorate consortium, or a whole installation
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.29.0-0"
dependencies:
  - {name: common, version: 0.1.0, repository: "file://../common"}
