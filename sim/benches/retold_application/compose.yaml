name: retold

x-app: &app
  image: retold-app
  restart: unless-stopped
  environment:
    BUG: ${BUG:-none}
  healthcheck:
    test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:8000/health"]
    interval: 3s
    timeout: 3s
    retries: 5
    start_period: 40s

services:
  api:
    <<: *app
    command: [python3, -m, api]
    ports: ["8000:8000"]
    depends_on:
      archive: { condition: service_healthy }
      postgres: { condition: service_healthy }
      redis: { condition: service_healthy }

  worker:
    <<: *app
    command: [python3, -m, worker]
    depends_on:
      api: { condition: service_healthy }

  archive:
    <<: *app
    command: [python3, -m, archive]
    volumes: ["archive:/data"]

  postgres:
    image: retold-postgres
    restart: unless-stopped
    volumes: ["postgres:/var/lib/postgresql"]
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, postgres]
      interval: 3s
      timeout: 3s
      retries: 5
      start_period: 60s

  redis:
    image: retold-redis
    restart: unless-stopped
    volumes: ["redis:/data"]
    healthcheck:
      test: [CMD-SHELL, "redis-cli ping | grep -q PONG"]
      interval: 3s
      timeout: 3s
      retries: 5
      start_period: 30s

volumes:
  archive:
  postgres:
  redis:
