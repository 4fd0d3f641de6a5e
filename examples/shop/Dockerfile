# Both images are made of Debian's packages, so that one base image is enough to build them.
ARG BASE=debian:trixie-slim

FROM ${BASE} AS postgres
RUN apt-get update -q && apt-get install -q -y --no-install-recommends postgresql
RUN settings=$(echo /etc/postgresql/*/main) \
    && echo "host all all all trust" >"$settings/pg_hba.conf" \
    && echo "local all all trust" >>"$settings/pg_hba.conf" \
    && echo "listen_addresses = '*'" >>"$settings/postgresql.conf" \
    && ln -s "$settings" /etc/postgresql/current \
    && ln -s /usr/lib/postgresql/*/bin/postgres /usr/local/bin/
USER postgres
STOPSIGNAL SIGINT
CMD ["postgres", "-D", "/etc/postgresql/current"]

FROM ${BASE} AS customers
RUN apt-get update -q \
    && apt-get install -q -y --no-install-recommends python3-confluent-kafka python3-psycopg2
COPY customers.py /
USER nobody
CMD ["python3", "-u", "/customers.py"]
