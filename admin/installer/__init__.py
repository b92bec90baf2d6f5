"""The installer behind ``make install`` and the Debian package."""
