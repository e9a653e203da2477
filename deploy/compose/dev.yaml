# A development cluster for applications that run outside Docker, such as on a Mac or on Windows.
# See "Developing on a Mac or Windows" in docs/start/install.md.

name: bessemer-dev

services:
  cluster:
    image: ${NODE_IMAGE:-bessemer:0.7.0}
    # No registry has this image; a pull by its short name would fetch somebody else's.
    pull_policy: never
    command: dev --http-port 8080 --listen-all --attach
    environment:
      BESSEMER_DIR: /var/lib/bessemer
    # The ports have no TLS, so only this machine may reach them.
    ports:
      - 127.0.0.1:8079:8079
      # The nodes give these addresses to clients, so both sides must have the same numbers.
      - 127.0.0.1:8080-8082:8080-8082
    volumes:
      - data:/var/lib/bessemer
    init: true
    cap_drop: [ALL]
    security_opt: [no-new-privileges]
    restart: unless-stopped
    stop_grace_period: 30s
    healthcheck:
      test: [CMD, bessemer, queue, list]
      interval: 5s
      start_period: 2m

volumes:
  data:
