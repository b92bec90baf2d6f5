# A user's workstation for the acceptance tests of the cloud profile. This layer is not part of any node image.
ARG BASE
FROM ${BASE}
RUN /usr/lib/quorate-lab/packages '' install '' python3-openstackclient python3-heatclient \
      tempest chromium chromium-driver python3-selenium \
 && apt-get clean && rm -rf /var/lib/apt/lists/*
