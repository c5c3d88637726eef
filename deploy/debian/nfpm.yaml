# The Debian package. "make package" generates the files in $STAGE and runs nfpm from the repository's root.
name: quorate
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: net
priority: optional
maintainer: The Quorate authors <quorate@example.org>
homepage: https://github.com/quorate-pki/quorate
license: Apache-2.0
description: |
  public key infrastructure on a consortium ledger
  Devices issue their own certificates, and the members of a consortium validate
  and cosign them. This package contains the member node, the operator service,
  the gateway and the command-line client.
depends:
  - libc6 (>= 2.34)
  - systemd | systemd-sysusers
  - systemd | systemd-tmpfiles
recommends:
  - ca-certificates
umask: 0o022
scripts:
  postinstall: deploy/debian/postinst
  preremove: deploy/debian/prerm
contents:
  - {src: "${BIN}/quorate", dst: /usr/bin/quorate, expand: true}
  - {src: "${BIN}/quorate-node", dst: /usr/bin/quorate-node, expand: true}
  - {src: "${BIN}/quorate-gateway", dst: /usr/bin/quorate-gateway, expand: true}
  - {src: "${STAGE}/man/*.gz", dst: /usr/share/man/man1/, expand: true}
  - {src: "${STAGE}/bash", dst: /usr/share/bash-completion/completions/quorate, expand: true}
  - {src: "${STAGE}/zsh", dst: /usr/share/zsh/vendor-completions/_quorate, expand: true}
  - {src: "${STAGE}/fish", dst: /usr/share/fish/vendor_completions.d/quorate.fish, expand: true}
  - {src: "${STAGE}/changelog.gz", dst: /usr/share/doc/quorate/changelog.gz, expand: true}
  - {src: deploy/systemd/*.service, dst: /lib/systemd/system/}
  - {src: deploy/systemd/sysusers.conf, dst: /usr/lib/sysusers.d/quorate.conf}
  - {src: deploy/systemd/tmpfiles.conf, dst: /usr/lib/tmpfiles.d/quorate.conf}
  - {src: deploy/monitoring/*, dst: /usr/share/quorate/monitoring/}
  - {src: deploy/nginx/*, dst: /usr/share/quorate/nginx/}
  - {src: deploy/debian/copyright, dst: /usr/share/doc/quorate/copyright}
