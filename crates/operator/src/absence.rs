//! Tells an object that does not exist from other responses with status 404. A proxy sends those too, and so does an API server that
//! does not serve the definitions yet. The library's `get_opt` takes them all for a deleted object.

use kube::Client;
use kube::api::Api;
use serde::de::DeserializeOwned;
use std::fmt::Debug;

/// Reads an object that may not exist.
pub trait GetIfExists<K> {
    /// `None` only if Kubernetes says that this very object does not exist.
    async fn get_if_exists(&self, name: &str) -> Result<Option<K>, kube::Error>;
}

impl<K: Clone + DeserializeOwned + Debug> GetIfExists<K> for Api<K> {
    async fn get_if_exists(&self, name: &str) -> Result<Option<K>, kube::Error> {
        match self.get(name).await {
            Err(error) if missing_object(&error) == Some(name) => Ok(None),
            found => found.map(Some),
        }
    }
}

/// The name of the object that Kubernetes says does not exist.
pub fn missing_object(error: &kube::Error) -> Option<&str> {
    let kube::Error::Api(status) = error else { return None };
    let name = status.details.as_ref().filter(|_| status.is_not_found())?.name.as_str();
    (!name.is_empty()).then_some(name)
}

/// Whether a list has failed because Kubernetes lacks the definitions of this group. The response alone looks like that of a proxy.
pub async fn lacks_group(client: &Client, group: &str, error: &kube::Error) -> bool {
    if group.is_empty() || !matches!(error, kube::Error::Api(status) if status.code == 404) {
        return false;
    }
    client.list_api_groups().await.is_ok_and(|all| all.groups.iter().all(|it| it.name != group))
}

#[cfg(test)]
#[tokio::test]
async fn only_kubernetes_can_say_that_an_object_is_gone() {
    let is_gone = async |text: &'static str| {
        let server = tower::service_fn(move |_| {
            let body = kube::client::Body::from(Vec::from(text));
            std::future::ready(hyper::Response::builder().status(404).body(body))
        });
        let api = Api::<k8s_openapi::api::core::v1::Pod>::default_namespaced(kube::Client::new(
            server, "kafka",
        ));
        matches!(api.get_if_exists("a").await, Ok(None))
    };
    assert!(is_gone(r#"{"reason":"NotFound","code":404,"details":{"name":"a"}}"#).await);
    assert!(!is_gone(r#"{"reason":"NotFound","code":404,"details":{}}"#).await);
    assert!(!is_gone("404 page not found").await);
}

#[cfg(test)]
#[tokio::test]
async fn only_kubernetes_can_say_that_a_kind_is_unknown() {
    let is_unknown = async |groups: Option<&'static str>| {
        let server = tower::service_fn(move |request: hyper::Request<_>| {
            let groups = groups.filter(|_| request.uri().path() == "/apis");
            let body = kube::client::Body::from(Vec::from(groups.unwrap_or("404 page not found")));
            let status = if groups.is_some() { 200 } else { 404 };
            std::future::ready(hyper::Response::builder().status(status).body(body))
        });
        let client = Client::new(server, "kafka");
        let api = Api::<k8s_openapi::api::apps::v1::Deployment>::default_namespaced(client.clone());
        lacks_group(&client, "apps", &api.list(&Default::default()).await.unwrap_err()).await
    };
    assert!(is_unknown(Some(r#"{"groups":[]}"#)).await);
    assert!(!is_unknown(Some(r#"{"groups":[{"name":"apps","versions":[]}]}"#)).await);
    assert!(!is_unknown(None).await);
}
