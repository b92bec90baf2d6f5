"""Install MySQL Cluster, which Debian does not have. :mod:`..services.ndb_schemas` loads its schemas."""
