"""Offline simulation of a CIB with Pacemaker's scheduler (``crm_simulate``)."""
