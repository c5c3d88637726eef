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
  the gateway, the application scenarios and the command-line client.
depends:
  - libc6 (>= 2.34)
  - systemd | systemd-sysusers
  - systemd | systemd-tmpfiles
recommends:
  - ca-certificates
scripts:
  postinstall: deploy/debian/postinst
  preremove: deploy/debian/prerm
# Each file has a fixed mode, so that the package does not depend on the umask of the build.
contents:
  - {src: "${BIN}/quorate", dst: /usr/bin/quorate, expand: true, file_info: &program {mode: 0o755}}
  - {src: "${BIN}/quorate-node", dst: /usr/bin/quorate-node, expand: true, file_info: *program}
  - {src: "${BIN}/quorate-gateway", dst: /usr/bin/quorate-gateway, expand: true, file_info: *program}
  - {src: "${BIN}/quorate-scenarios", dst: /usr/bin/quorate-scenarios, expand: true, file_info: *program}
  - {src: "${STAGE}/man/*.gz", dst: /usr/share/man/man1/, expand: true, file_info: &data {mode: 0o644}}
  - {src: "${STAGE}/bash", dst: /usr/share/bash-completion/completions/quorate, expand: true, file_info: *data}
  - {src: "${STAGE}/zsh", dst: /usr/share/zsh/vendor-completions/_quorate, expand: true, file_info: *data}
  - {src: "${STAGE}/fish", dst: /usr/share/fish/vendor_completions.d/quorate.fish, expand: true, file_info: *data}
  - {src: "${STAGE}/changelog.gz", dst: /usr/share/doc/quorate/changelog.gz, expand: true, file_info: *data}
  - {src: deploy/systemd/*.service, dst: /lib/systemd/system/, file_info: *data}
  - {src: deploy/systemd/sysusers.conf, dst: /usr/lib/sysusers.d/quorate.conf, file_info: *data}
  - {src: deploy/systemd/tmpfiles.conf, dst: /usr/lib/tmpfiles.d/quorate.conf, file_info: *data}
  - {src: deploy/monitoring/*, dst: /usr/share/quorate/monitoring/, file_info: *data}
  - {src: deploy/nginx/*, dst: /usr/share/quorate/nginx/, file_info: *data}
  - {src: deploy/debian/copyright, dst: /usr/share/doc/quorate/copyright, file_info: *data}
  - {src: "${BIN}/THIRD-PARTY-LICENSES", dst: /usr/share/doc/quorate/THIRD-PARTY-LICENSES, expand: true, file_info: *data}
