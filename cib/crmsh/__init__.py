"""Conversion between CIB XML and crmsh syntax.

The entry points are :func:`.reader.read_crm`, which needs crmsh, and :func:`.render.render_crm`, which does not.
"""
