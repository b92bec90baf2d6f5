name: Bug report
description: An agent, a command or the lab does not behave as documented.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: For a vulnerability, read SECURITY.md first.
  - type: textarea
    id: problem
    attributes:
      label: What happened?
      description: Give the commands that you ran, their output, the time of the failure, and what you expected.
    validations:
      required: true
  - type: input
    id: versions
    attributes:
      label: Versions
      description: The output of `quorate --version`, the Debian release of the nodes, and Galera or NDB.
    validations:
      required: true
  - type: textarea
    id: bundle
    attributes:
      label: Support bundle
      description: >
        Run `quorate collect --host root@n1 --host root@n2 --host root@n3`, or `quorate collect --lab quorate` for the lab,
        and attach the archive. It removes the secrets that it recognises, but not host names and addresses, so
        read it first. If no cluster is involved, attach the topology or CIB without its secrets instead.
    validations:
      required: true
