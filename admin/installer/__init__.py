"""The installer behind ``make install``, the Debian package and ``quorate agent install``. Standard library only."""
