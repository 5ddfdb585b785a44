# The .deb and .rpm files. .ci/dist runs nfpm in a folder that has the files named here.
name: pawl
version: ${PACKAGE_VERSION}
version_schema: none
arch: ${PACKAGE_ARCH}
section: utils
maintainer: The pawl authors
license: Apache-2.0
description: |-
  Distributed lock with fencing tokens
  pawl runs a command on one machine at a time. It keeps its locks in Redis,
  an SQL database, etcd, ZooKeeper, NATS, Kubernetes, S3 or files.
umask: 0o022
rpm:
  buildhost: pawl
scripts:
  postinstall: ../../packaging/postinstall.sh
  preremove: ../../packaging/preremove.sh
  postremove: ../../packaging/postremove.sh
contents:
  - {src: pawl, dst: /usr/bin/pawl}
  - {src: man1/*.gz, dst: /usr/share/man/man1/}
  - {src: completions/pawl.bash, dst: /usr/share/bash-completion/completions/pawl}
  - {src: completions/pawl.fish, dst: /usr/share/fish/vendor_completions.d/pawl.fish}
  - {src: completions/pawl.zsh, dst: /usr/share/zsh/vendor-completions/_pawl, packager: deb}
  - {src: completions/pawl.zsh, dst: /usr/share/zsh/site-functions/_pawl, packager: rpm}
  - {src: pawl-serve.service, dst: /usr/lib/systemd/system/pawl-serve.service}
  - {src: LICENSE, dst: /usr/share/doc/pawl/copyright}
  - {src: THIRD-PARTY-NOTICES, dst: /usr/share/doc/pawl/THIRD-PARTY-NOTICES}
