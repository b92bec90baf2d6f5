"""OpenStack applications under Apache and mod_wsgi."""
