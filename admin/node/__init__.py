"""The commands that the package installs on every node. The workstation's ``quorate`` offers most of them too."""
