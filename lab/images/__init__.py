"""Build the lab's Docker images from the files in lab/images/dockerfiles."""
