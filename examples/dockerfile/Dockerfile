ARG BASE=alpine:3
FROM ${BASE}

RUN echo 'app:x:10001:10001::/home/app:/bin/sh' >>/etc/passwd \
 && echo 'app:x:10001:' >>/etc/group \
 && mkdir -p /app /home/app \
 && chown app:app /app /home/app
COPY --chown=app worker.sh /app/worker.sh

USER app
WORKDIR /app
CMD ["sh", "worker.sh"]
