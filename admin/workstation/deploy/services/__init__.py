"""What the OpenStack services need besides their files: accounts, schemas, endpoints and an image store."""
