"""Conversion between CIB XML and crmsh syntax, without running crmsh.

The entry points are :func:`.parser.read_crm` and :func:`.render.render_crm`.
"""
