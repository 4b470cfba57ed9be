//! Recognises the well-known servers that applications depend on.

use compose::Service;
use programs::ImageConfig;

/// The last parts of their images' names, and their programs.
const STOCK: &str = "\
    activemq caddy cassandra clickhouse clickhouse-server cockroach consul couchdb cp-kafka \
    cp-zookeeper dragonfly eclipse-mosquitto elasticsearch envoy etcd haproxy influxdb kafka keydb \
    keydb-server localstack mailhog mailpit mariadb mariadbd meilisearch memcached minio mongo mongod \
    mongodb mosquitto mysql mysqld nats nats-server neo4j nginx nginx-unprivileged opensearch \
    percona-server pgbouncer pgvector postgis postgres postgresql qdrant rabbitmq rabbitmq-server \
    redis redis-server redis-stack-server redpanda scylla solr timescaledb traefik valkey \
    valkey-server varnish varnishd vault zookeeper";

/// An image's name without its tag and its digest.
pub(super) fn repository(image: &str) -> &str {
    let image = image.split('@').next().unwrap_or(image);
    image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(image, |(name, _)| name)
}

fn is_listed(path: &str) -> bool {
    STOCK.split(' ').any(|name| Some(name) == path.rsplit('/').next())
}

/// Whether the service runs such a server. Its image may also run the user's script, or a client.
pub(super) fn is_stock(service: &Service, image: &ImageConfig) -> bool {
    let entrypoint = service.entrypoint.as_ref().unwrap_or(&image.entrypoint);
    // Entrypoints pass a command that begins with an option to their server.
    let own_command =
        service.command.as_ref().filter(|it| !it.first().is_some_and(|it| it.starts_with('-')));
    let is_default = service.entrypoint.is_none() && own_command.is_none();
    let command = own_command.or(service.entrypoint.is_none().then_some(&image.cmd));
    let mut programs = entrypoint.first().into_iter().chain(command.and_then(|it| it.first()));
    !service.is_built && (programs.any(|it| is_listed(it)) || is_default && has_stock_name(service))
}

/// A project's own build of a server, such as `acme-postgres`, often starts it from a script. But
/// `orders-kafka` may be a consumer, so the service must have the server's name too.
fn has_stock_name(service: &Service) -> bool {
    let repository = repository(&service.image);
    let name = repository.rsplit('/').next().unwrap_or(repository);
    is_listed(name)
        || is_listed(&service.name) && name.split(['-', '_']).any(|it| it == service.name)
}

#[test]
fn a_repackaged_server_is_recognised_by_both_names() {
    let check = |name: &str, image: &str| {
        let service = Service { name: name.into(), image: image.into(), ..Service::default() };
        is_stock(&service, &ImageConfig { cmd: vec!["start.sh".into()], ..ImageConfig::default() })
    };
    assert!(check("postgres", "acme-postgres:17") && check("redis", "goharbor/redis-photon"));
    assert!(!check("orders", "orders-kafka") && !check("kafka", "acme/bridge"));
}

#[test]
fn a_stock_image_that_runs_the_users_command_is_the_users() {
    let words = |line: &str| line.split_whitespace().map(String::from).collect::<Vec<_>>();
    let check = |name: &str, default: &str, command: &str| {
        let command = Some(words(command)).filter(|it| !it.is_empty());
        let service = Service { image: name.into(), command, ..Service::default() };
        is_stock(&service, &ImageConfig { cmd: words(default), ..ImageConfig::default() })
    };
    assert!(check("registry.example:5000/bitnami/kafka:3@sha256:0", "run.sh", ""));
    assert!(check("shop-db", "/usr/bin/postgres", "-c fsync=on"));
    assert!(check("cache", "sh", "redis-server --save 60"));
    assert!(!check("postgres:17", "postgres", "psql -f migrate.sql"));
    assert!(!check("postgres/shop", "python app.py", ""));
}
