"""The installer behind ``make install`` and the Debian package. Standard library only."""
