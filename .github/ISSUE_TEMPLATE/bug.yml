name: Bug report
description: replkv does not do what its manual says.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Report a vulnerability privately, on the Security tab. Do not paste secrets, credentials or encryption keys here.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the whole error message, and the steps or a small program that reproduce it.
    validations:
      required: true
  - type: textarea
    id: setup
    attributes:
      label: Versions and settings
      description: The versions of replkv and Go, the operating system, the number of members, and your `Config` or flags.
    validations:
      required: true
  - type: textarea
    id: bundle
    attributes:
      label: Status and logs
      description: >-
        If the command can reach your cluster, attach the file from `replkv debug bundle report.tar.gz`.
        Look through it first, because it names your members and their addresses.
