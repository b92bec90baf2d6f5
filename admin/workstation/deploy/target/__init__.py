"""The files and the CIB that a topology asks for, and their installation through a session."""
