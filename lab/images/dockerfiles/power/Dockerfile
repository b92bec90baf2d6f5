# The BMCs and PDUs of a lab. This layer is not part of any node image.
ARG BASE
FROM ${BASE}
RUN apt-get -q update && apt-get -q -y install python3 python3-pyghmi openssh-server \
 && apt-get clean && rm -rf /var/lib/apt/lists/*
COPY files/ /
