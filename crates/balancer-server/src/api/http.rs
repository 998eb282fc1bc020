//! Converts between HTTP and the requests and responses of the API.

use super::endpoint::Endpoint;
use super::error::{ApiError, parse_task};
use super::handler::{Api, ApiRequest, ApiResponse};
use super::operation::{EXPECTED_TOPICS, TopicsBody};
use super::query::Query;
use super::reviews::Parked;
use super::schema::schema;
use super::text::plain_text;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use serde_json::{Value, json};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// The body limit of the one endpoint that needs a long list of topics.
const TOPICS_MAX_BYTES: usize = 1024 * 1024;
/// The limit for other bodies. Any number of clients may send one at the same time.
const BODY_MAX_BYTES: usize = 64 * 1024;
const BODY_PATIENCE: Duration = Duration::from_secs(30);
/// Clients compare this version with 2.0.61, the first one that sends responses with status 202.
const CRUISE_CONTROL_VERSION: &str = "2.5.146";
const TASK_HEADER: HeaderName = HeaderName::from_static("user-task-id");
/// The cookie that clients use to poll a task.
const SESSION_COOKIE: &str = "JSESSIONID";
/// Larger schemas would need headers that clients reject.
const SCHEMA_MAX_BYTES: usize = 6000;

/// The console: one file that loads nothing from other hosts.
const CONSOLE: &str = include_str!("console.html");

#[derive(Clone, Copy, Debug)]
struct Format {
    is_json: bool,
    with_schema: bool,
}

/// Handles one request. Every request gets a response.
pub(crate) async fn serve(
    api: &Api,
    request: Request<Incoming>,
    remote: IpAddr,
) -> Response<Full<Bytes>> {
    let (parts, body) = request.into_parts();
    let (method, uri) = (parts.method.clone(), parts.uri.clone());
    let mut response = respond(api, parts, body, remote).await;
    api.log.write(&method, uri.path(), response.status().as_u16(), remote);
    let headers = response.headers_mut();
    headers.insert("cruise-control-version", HeaderValue::from_static(CRUISE_CONTROL_VERSION));
    let program = concat!("quorate-", env!("CARGO_PKG_VERSION"));
    headers.insert("cruise-control-commit_id", HeaderValue::from_static(program));
    if let Some(cors) = &api.settings.cors {
        let pairs = [
            (header::ACCESS_CONTROL_ALLOW_ORIGIN, &cors.origin),
            (header::ACCESS_CONTROL_EXPOSE_HEADERS, &cors.headers),
        ];
        for (name, value) in pairs {
            if let Ok(value) = HeaderValue::from_str(value) {
                headers.insert(name, value);
            }
        }
    }
    response
}

/// Handles one request to the Prometheus port.
pub(crate) async fn serve_metrics(
    api: Arc<Api>,
    request: &Request<Incoming>,
) -> Response<Full<Bytes>> {
    match (request.method(), request.uri().path()) {
        (&Method::GET, "/metrics") => text_response(StatusCode::OK, api.metrics().await),
        _ => text_response(StatusCode::NOT_FOUND, "Metrics are at /metrics.\n".into()),
    }
}

async fn respond(api: &Api, parts: Parts, body: Incoming, remote: IpAddr) -> Response<Full<Bytes>> {
    if let Some(cors) = &api.settings.cors
        && parts.method == Method::OPTIONS
    {
        let mut response = text_response(StatusCode::OK, String::new());
        if let Ok(methods) = HeaderValue::from_str(&cors.methods) {
            response.headers_mut().insert(header::ACCESS_CONTROL_ALLOW_METHODS, methods);
        }
        let allowed = HeaderValue::from_static("Authorization, Content-Type, User-Task-ID");
        response.headers_mut().insert(header::ACCESS_CONTROL_ALLOW_HEADERS, allowed);
        return response;
    }
    if parts.method == Method::POST && is_from_other_site(api, &parts.headers) {
        let why = "Forbidden: a page of another site has sent this request. To allow that, set \
                   webserver.http.cors.enabled and webserver.http.cors.origin.\n";
        return text_response(StatusCode::FORBIDDEN, why.to_owned());
    }
    let role = match &api.accounts {
        None => None,
        Some(accounts) => {
            match text(&parts.headers, &header::AUTHORIZATION).and_then(|it| accounts.role(it)) {
                Some(role) => Some(role),
                None => return unauthorized(),
            }
        }
    };
    let path = parts.uri.path();
    if parts.method == Method::GET && matches!(path, "/" | "/console") {
        let prefix = json!(api.settings.prefix.trim_end_matches('/')).to_string();
        let mut page = text_response(StatusCode::OK, CONSOLE.replace("\"{prefix}\"", &prefix));
        let kind = HeaderValue::from_static("text/html;charset=utf-8");
        page.headers_mut().insert(header::CONTENT_TYPE, kind);
        return page;
    }
    let name = path.strip_prefix(api.settings.prefix.as_str()).unwrap_or_default();
    let Some(endpoint) = Endpoint::find(parts.method.as_str(), name.trim_end_matches('/')) else {
        return text_response(StatusCode::NOT_FOUND, not_found(path, &api.settings.prefix));
    };
    if role.is_some_and(|role| role < endpoint.role()) {
        let needed = endpoint.role().name();
        let why = format!("Forbidden: {path} needs the role {needed}.\n");
        return text_response(StatusCode::FORBIDDEN, why);
    }
    let mut query_text = parts.uri.query().unwrap_or_default().to_owned();
    let (query, result) = match read_query(endpoint, &mut query_text, &parts.headers, body).await {
        Err(error) => (Query::default(), Err(error)),
        Ok((query, body)) => {
            let request = Parked { query: query.clone(), query_text, body, may_start: true };
            let request = ApiRequest {
                endpoint,
                path: path.to_owned(),
                request,
                client: client(&parts.headers, remote),
                role,
                task: text(&parts.headers, &TASK_HEADER).map(str::to_owned),
                session: session(&parts.headers),
            };
            (query, api.respond(request).await)
        }
    };
    let format = Format {
        is_json: query.is_true("json", false),
        with_schema: query.is_true("get_response_schema", false),
    };
    let path = path.to_owned();
    let written = spawn_blocking(move || write(endpoint, &path, result, format)).await;
    written.unwrap_or_else(|_| {
        let why = "The response cannot be written.\n".to_owned();
        text_response(StatusCode::INTERNAL_SERVER_ERROR, why)
    })
}

/// Whether a browser sends this request for a page that is not the console and has no allowed origin. Any page can submit a
/// form, and the browser adds the administrator's password.
fn is_from_other_site(api: &Api, headers: &HeaderMap) -> bool {
    let Some(origin) = text(headers, &header::ORIGIN) else { return false };
    let is_allowed =
        api.settings.cors.as_ref().is_some_and(|it| it.origin == "*" || it.origin == origin);
    // Behind a proxy the hosts differ, and only the browser knows.
    let is_own = text(headers, &HeaderName::from_static("sec-fetch-site")) == Some("same-origin")
        || origin
            .split_once("://")
            .is_some_and(|(_, host)| Some(host) == text(headers, &header::HOST));
    !is_allowed && !is_own
}

/// Reads the parameters from the URL and from a form, and the JSON body if the endpoint uses one. Adds the form to
/// `text`, which is shown to reviewers and in the list of tasks.
async fn read_query(
    endpoint: Endpoint,
    text: &mut String,
    headers: &HeaderMap,
    body: Incoming,
) -> Result<(Query, Option<TopicsBody>), ApiError> {
    let mut query = Query::parse(text)?;
    let has_topics = endpoint == Endpoint::TopicConfiguration;
    let limit = if has_topics { TOPICS_MAX_BYTES } else { BODY_MAX_BYTES };
    let collected = timeout(BODY_PATIENCE, Limited::new(body, limit).collect()).await;
    let unreadable = || {
        let limit = limit / 1024;
        ApiError::Parameter(format!("the body is incomplete, or larger than {limit} KB"))
    };
    let bytes = collected.map_err(|_| unreadable())?.map_err(|_| unreadable())?.to_bytes();
    if bytes.is_empty() {
        return Ok((query, None));
    }
    let kind = self::text(headers, &header::CONTENT_TYPE).unwrap_or_default();
    if kind.starts_with("application/x-www-form-urlencoded") {
        let form = std::str::from_utf8(&bytes)
            .map_err(|_| ApiError::Parameter("the form is not UTF-8 text".into()))?;
        query.add(form)?;
        text.push_str(if text.is_empty() { "" } else { "&" });
        text.push_str(form);
        return Ok((query, None));
    }
    if !has_topics {
        return Ok((query, None));
    }
    let topics = serde_json::from_slice(&bytes)
        .map_err(|error| ApiError::Parameter(format!("{EXPECTED_TOPICS}: {error}")))?;
    Ok((query, Some(topics)))
}

fn write(
    endpoint: Endpoint,
    path: &str,
    result: Result<ApiResponse, ApiError>,
    format: Format,
) -> Response<Full<Bytes>> {
    let (status, body, task) = match result {
        Ok(response) => (response.status, response.body, response.task),
        Err(error) => {
            let message = error.message(endpoint);
            let body = json!({ "errorMessage": message, "stackTrace": "", "version": 1 });
            (error.status(), body, None)
        }
    };
    let (kind, text) = if format.is_json {
        ("application/json;charset=utf-8", body.to_string())
    } else if let Some(message) = body.get("errorMessage").and_then(Value::as_str) {
        ("text/plain;charset=utf-8", format!("{message}\n"))
    } else {
        ("text/plain;charset=utf-8", plain_text(&body))
    };
    let mut response = Response::new(Full::new(Bytes::from(text)));
    *response.status_mut() =
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    let mut add = |name: HeaderName, value: String| {
        if let Ok(value) = HeaderValue::from_str(&value) {
            headers.insert(name, value);
        }
    };
    if let Some(task) = task {
        let id = task.to_string();
        // While a client waits, the cookie for this path contains its task. After the final response it is no longer
        // needed.
        let end = if status == 202 { "" } else { "; Max-Age=0" };
        add(header::SET_COOKIE, format!("{SESSION_COOKIE}={id}; Path={path}; HttpOnly{end}"));
        add(TASK_HEADER, id);
    }
    if format.with_schema {
        let schema = schema(&body).to_string();
        if schema.len() <= SCHEMA_MAX_BYTES {
            add(HeaderName::from_static("cruise-control-json-schema"), schema);
        }
    }
    response
}

/// The value of a header, if it exists and is text.
fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// The client's address. Proxies send it in a header, which is not verified, because it is only used as a label.
fn client(headers: &HeaderMap, remote: IpAddr) -> String {
    let forwarded = headers.get("x-forwarded-for").and_then(|it| it.to_str().ok());
    let first = forwarded.and_then(|it| it.split(',').next()).map(str::trim);
    let address = first.and_then(|it| it.parse::<IpAddr>().ok()).unwrap_or(remote);
    address.to_canonical().to_string()
}

fn session(headers: &HeaderMap) -> Option<quorate_operations::TaskId> {
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|it| it.to_str().ok());
    let mut pairs = cookies.flat_map(|it| it.split(';')).filter_map(|it| it.trim().split_once('='));
    pairs.find_map(|(name, value)| (name == SESSION_COOKIE).then(|| parse_task(value))?)
}

pub(super) fn text_response(status: StatusCode, text: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(text)));
    *response.status_mut() = status;
    let kind = HeaderValue::from_static("text/plain;charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}

fn unauthorized() -> Response<Full<Bytes>> {
    let mut response = text_response(StatusCode::UNAUTHORIZED, "Unauthorized".into());
    let realm = HeaderValue::from_static("basic realm=\"Cruise Control\"");
    response.headers_mut().insert(header::WWW_AUTHENTICATE, realm);
    response
}

fn not_found(path: &str, prefix: &str) -> String {
    let names = |method: &str| {
        let names = Endpoint::ALL.into_iter().filter(|it| it.method() == method);
        names.map(|it| it.name().to_uppercase()).collect::<Vec<_>>().join(", ")
    };
    format!(
        "Unrecognized endpoint in request '{path}'\nSupported GET endpoints: [{}]\nSupported POST endpoints: [{}]\n\
         Endpoints are below {prefix}\n",
        names("GET"),
        names("POST")
    )
}
