"""The ``quorate`` command line. It only parses options, calls the libraries and prints."""
