# Labs whose topology enables Khepri: the current RabbitMQ from Debian's testing suite, with the Erlang that it needs.
# The suite is removed again, so that nothing else is installed from it.
ARG BASE
FROM ${BASE}
RUN sed -n '1,/^$/{s/^Suites: .*/Suites: testing/;p}' /etc/apt/sources.list.d/lab.sources \
      >/etc/apt/sources.list.d/testing.sources \
 && apt-get -q update && apt-get -q -y --no-remove install rabbitmq-server \
 && rm -rf /var/lib/rabbitmq/.erlang.cookie /var/lib/rabbitmq/mnesia /var/log/rabbitmq/* \
 && rm /etc/apt/sources.list.d/testing.sources && apt-get clean && rm -rf /var/lib/apt/lists/*
