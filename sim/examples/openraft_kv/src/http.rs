//! Calls with a JSON request and a JSON response, over pooled HTTP/1.1 connections.

use axum::body::{Body, to_bytes};
use axum::http::Request;
use axum::http::header::CONTENT_TYPE;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::glue::Connector;

use crate::Result;

const MAX_RESPONSE_BYTES: usize = 2 << 20;

#[derive(Clone)]
pub struct HttpClient(Client<Connector, Body>);

impl Default for HttpClient {
    fn default() -> HttpClient {
        HttpClient(Client::builder(TokioExecutor::new()).build(Connector))
    }
}

impl HttpClient {
    /// Posts `body` to `path` at `address`, which is `host:port`. The caller sets the timeout.
    pub async fn post<T: DeserializeOwned>(
        &self,
        address: &str,
        path: &str,
        body: impl Serialize,
    ) -> Result<T> {
        let request = Request::post(format!("http://{address}{path}"))
            .header(CONTENT_TYPE, "application/json")
            .body(serde_json::to_vec(&body)?.into())?;
        let response = self.0.request(request).await?;
        if !response.status().is_success() {
            return Err(format!("{address}{path}: {}", response.status()).into());
        }
        let bytes = to_bytes(Body::new(response.into_body()), MAX_RESPONSE_BYTES).await?;
        Ok(serde_json::from_slice(&bytes)?)
    }
}
