//! Our definitions and manifests, compared with Strimzi's and with the chart. These tests need no Kafka.

use quorate_interop::{Failure, TestResult, WorkDir, ensure, read_page};
use quorate_kube_tests::{KubeApi, Objects};
use quorate_reconciler::RebalanceSpec;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const CHART: &str = "deploy/helm/quorate-operator";
const KEEPS_UNKNOWN: &str = "x-kubernetes-preserve-unknown-fields";
/// The fields that Strimzi's next release adds.
const NEWER: [&str; 2] = ["KafkaRebalance.spec.config", "KafkaRebalance.spec.nodes"];

/// The stored definitions, by kind.
fn definitions(server: &KubeApi) -> TestResult<BTreeMap<String, Value>> {
    let list = server.run("kubectl get customresourcedefinitions -o json")?;
    let list: Value = serde_json::from_str(&list).map_err(|it| Failure(it.to_string()))?;
    let kind = |it: &Value| it["spec"]["names"]["kind"].as_str().unwrap_or_default().to_owned();
    Ok(list["items"].as_array().into_iter().flatten().map(|it| (kind(it), it.clone())).collect())
}

fn names(object: &Value) -> BTreeSet<&str> {
    object.as_object().into_iter().flatten().map(|(name, _)| name.as_str()).collect()
}

/// Adds each place at which the two schemas accept different values.
fn compare(path: &str, ours: &Value, theirs: &Value, differences: &mut Vec<String>) {
    if theirs.is_null() {
        return differences.push(path.to_owned());
    }
    let mut differs = |what: &str| differences.push(format!("{path}: {what}"));
    for key in ["type", "minimum", "maximum", "minItems", "x-kubernetes-int-or-string"] {
        if ours[key] != theirs[key] {
            differs(&format!("{key} is {}, and in Strimzi {}", ours[key], theirs[key]));
        }
    }
    if ours["type"] == "string" && ours["pattern"] != theirs["pattern"] {
        differs("the pattern");
    }
    let is_open = ours[KEEPS_UNKNOWN] == true;
    let (own, defined) = (names(&ours["properties"]), names(&theirs["properties"]));
    for key in ["enum", "required"] {
        let [a, mut b] = [ours, theirs].map(|it| {
            BTreeSet::from_iter(it[key].as_array().into_iter().flatten().filter_map(Value::as_str))
        });
        b.retain(|it| key == "enum" || own.contains(it));
        if a != b {
            differs(&format!("{key} is {a:?}, and in Strimzi {b:?}"));
        }
    }
    if !is_open && (theirs[KEEPS_UNKNOWN] == true || !defined.is_subset(&own)) {
        differs(&format!("we would drop {:?}", &defined - &own));
    }
    for name in own {
        let [ours, theirs] = [ours, theirs].map(|it| &it["properties"][name]);
        compare(&format!("{path}.{name}"), ours, theirs, differences);
    }
    for key in ["items", "additionalProperties"].into_iter().filter(|it| !ours[it].is_null()) {
        compare(path, &ours[key], &theirs[key], differences);
    }
}

fn spec(definition: &Value) -> &Value {
    &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
}

/// What users see of a definition, besides the schema.
fn looks(definition: &Value) -> Value {
    let mut looks = definition["spec"].clone();
    looks["conversion"] = Value::Null;
    let version = &mut looks["versions"][0];
    version["schema"] = Value::Null;
    for column in version["additionalPrinterColumns"].as_array_mut().into_iter().flatten() {
        column["description"] = Value::Null;
    }
    looks
}

fn definitions_are_those_of_strimzi(strimzi: &BTreeMap<String, Value>) -> TestResult<()> {
    let mut differences = Vec::new();
    for ours in quorate_operator::definitions() {
        let kind = ours["spec"]["names"]["kind"].as_str().unwrap_or_default();
        let theirs = &strimzi[kind];
        ensure!(looks(&ours) == looks(theirs), "{}\nStrimzi: {}", looks(&ours), looks(theirs));
        compare(&format!("{kind}.spec"), spec(&ours), spec(theirs), &mut differences);
    }
    ensure!(differences == NEWER, "our fields differ from Strimzi's:\n{}", differences.join("\n"));
    // A rebalance has no warnings for fields, so the operator must read all of them.
    let read = json!(RebalanceSpec::default());
    let defined = names(&spec(&strimzi["KafkaRebalance"])["properties"]);
    ensure!(names(&read) == defined, "KafkaRebalance differs in {:?}", &names(&read) ^ &defined);
    Ok(())
}

fn plain_manifests_are_the_chart(server: &KubeApi) -> TestResult<()> {
    let objects = |text: &str| -> TestResult<BTreeSet<String>> {
        let objects = serde_saphyr::from_multiple::<Value>(text);
        let objects = objects.map_err(|it| Failure(it.to_string()))?;
        Ok(objects.iter().map(Value::to_string).collect())
    };
    let rendered =
        objects(&server.run(&format!("helm template {CHART} --set definitions=false"))?)?;
    let plain = objects(&read_page("deploy/kubernetes/operator.yaml")?)?;
    ensure!(
        plain.len() > 3 && plain == rendered,
        "operator.yaml differs in {:#?}",
        &plain ^ &rendered
    );
    Ok(())
}

#[test]
fn definitions_fit_strimzis_and_never_replace_them() -> TestResult<()> {
    let mut work = WorkDir::new("definitions")?;
    let server = KubeApi::start(work.path())?;
    let objects = Objects::new(&server)?;
    let strimzi = definitions(&server)?;
    definitions_are_those_of_strimzi(&strimzi)?;
    plain_manifests_are_the_chart(&server)?;

    // A user may have installed only some of Strimzi's definitions.
    server.run("kubectl delete -f deploy/kubernetes/operator.yaml; kubectl delete crd kafkatopics.kafka.strimzi.io")?;
    let release = format!("quorate {CHART} --namespace other");
    server.run(&format!("helm install {release} --create-namespace; helm upgrade {release}"))?;
    let manifest = server.run("helm get manifest quorate --namespace other")?;
    ensure!(manifest.matches("kind: CustomResourceDefinition").count() == 1, "{manifest}");
    // Another namespace gets its own operator, and shares the definitions.
    server
        .run(&format!("helm install quorate {CHART}; helm uninstall quorate --namespace other"))?;
    let mut now = definitions(&server)?;
    let topic = now.remove("KafkaTopic").unwrap_or_default();
    ensure!(spec(&topic)[KEEPS_UNKNOWN] == true, "ours is missing: {topic}");
    ensure!(
        now.len() == 4 && now.iter().all(|(kind, it)| *it == strimzi[kind]),
        "helm changed one"
    );
    drop((objects, server));
    work.succeeded();
    Ok(())
}
