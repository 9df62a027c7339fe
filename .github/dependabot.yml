version: 2
updates:
  # One pull request raises all modules, because they must require the same versions.
  # Before you merge it, run tools/tidy, and go through docs/internals/dependencies.md.
  - package-ecosystem: gomod
    directories: [/, /bench, /cmd/replkv, /contrib/*, /etcd, /examples/webapp, /offsite, /otel, /tests/importer, /tests/sim, /tools, /transport/interop]
    schedule:
      interval: monthly
    groups:
      go:
        patterns: ["*"]
    ignore:
      - dependency-name: github.com/hashicorp/raft # stays at v1.7
        update-types: ["version-update:semver-major", "version-update:semver-minor"]
      - dependency-name: github.com/hashicorp/go-metrics # that raft cannot use later minor versions
        update-types: ["version-update:semver-major", "version-update:semver-minor"]
      - dependency-name: github.com/hashicorp/raft-boltdb/v2 # v2.3.1 would keep applications from raising raft
      - dependency-name: github.com/replkv/replkv* # a release raises these
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
