# pawl serve on Redis: see docs/guides/serve.md#compose.
# The server has no healthcheck, because its image has no tool to send the request.
services:
  redis:
    image: redis:8
    command: ["redis-server", "--appendonly", "yes", "--appendfsync", "always"]
    volumes: ["redis:/data"]
    restart: unless-stopped
  pawl:
    image: pawl
    command: ["serve", "--listen", ":7295", "--users", "/run/secrets/users", "--rights", "/run/secrets/rights"]
    environment:
      PAWL_URL: redis://redis:6379
    secrets: [users, rights]
    ports: ["127.0.0.1:7295:7295"]
    depends_on: [redis]
    restart: unless-stopped
secrets:
  users:
    file: ./users
  rights:
    file: ./rights
volumes:
  redis:
