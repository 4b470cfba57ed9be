name: shop

x-app: &app
  image: shop-app
  restart: unless-stopped
  environment:
    # none, double_charge, lost_job, pool_leak or no_fencing
    BUG: ${BUG:-none}
    DATABASE_URL: postgresql://postgres@db/postgres
    REDIS_HOST: queue
  depends_on:
    db:
      condition: service_healthy
    queue:
      condition: service_healthy

x-probe: &probe
  interval: 2s
  timeout: 2s
  retries: 15

services:
  api:
    <<: *app
    command: python3 -m api
    healthcheck:
      <<: *probe
      test: wget -q -O /dev/null http://127.0.0.1:8080/health

  worker:
    <<: *app
    command: python3 -m worker
    deploy:
      replicas: 2

  db:
    image: shop-postgres
    command: postgres -c shared_buffers=16MB
    restart: always
    volumes:
      - db-data:/var/lib/postgresql
      - ./schema.sql:/docker-entrypoint-initdb.d/schema.sql:ro
    healthcheck:
      <<: *probe
      # Over TCP, because the temporary server that runs schema.sql listens on the Unix socket.
      test: [CMD, pg_isready, --host=127.0.0.1, --username=postgres]

  queue:
    image: shop-redis
    # No persistence: the workers refill the queue from the outbox.
    command: [redis-server, --protected-mode, "no", --save, ""]
    restart: always
    healthcheck:
      <<: *probe
      test: [CMD, redis-cli, -e, ping]

volumes:
  db-data:
