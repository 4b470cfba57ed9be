//! Stores orders in one SQLite file: `PUT /KEY` stores the request body, and `GET /KEY` returns it.
//! An order is only an opaque value. The two arguments are SQLite's `journal_mode` and
//! `synchronous` settings, so that storms can compare them.

use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Router, routing::get};
use sqlx::sqlite::{SqliteConnectOptions, SqlitePool};
use std::error::Error;
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let [journal, synchronous] = [1, 2].map(|n| std::env::args().nth(n).unwrap_or_default());
    let options = SqliteConnectOptions::new()
        .filename("orders.db")
        .create_if_missing(true)
        .journal_mode(journal.parse()?)
        .synchronous(synchronous.parse()?);
    let orders = SqlitePool::connect_with(options).await?;
    sqlx::query("create table if not exists orders (key text primary key, value blob)")
        .execute(&orders)
        .await?;

    let service = Router::new().route("/{key}", get(read).put(store)).with_state(orders);
    axum::serve(TcpListener::bind("0.0.0.0:8080").await?, service).await?;
    Ok(())
}

async fn store(
    State(orders): State<SqlitePool>,
    Path(key): Path<String>,
    value: Bytes,
) -> Result<(), StatusCode> {
    let insert = sqlx::query("replace into orders values (?, ?)").bind(key).bind(value.to_vec());
    insert.execute(&orders).await.map_err(failed)?;
    Ok(())
}

async fn read(
    State(orders): State<SqlitePool>,
    Path(key): Path<String>,
) -> Result<Vec<u8>, StatusCode> {
    let select = sqlx::query_scalar("select value from orders where key = ?").bind(key);
    select.fetch_optional(&orders).await.map_err(failed)?.ok_or(StatusCode::NOT_FOUND)
}

fn failed(error: sqlx::Error) -> StatusCode {
    eprintln!("{error}");
    StatusCode::INTERNAL_SERVER_ERROR
}
