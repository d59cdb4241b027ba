//! The documents for machines: served as they are, and held to the code. That every route is in the OpenAPI document is
//! tested beside the table of routes; that every answer of these tests is as it says, in `world`.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use storybus_core::domain::message::Attributes;
use storybus_protocol::rule::{ALL, Appears, SCHEMA_KEYWORDS, SCHEMAS, TABLE, about};
use storybus_protocol::trace_context::TraceContext;

use crate::world::{Document, World, ask, asyncapi, names, note, openapi, snapshot};

/// Every object in a document with its place.
fn walk(value: &Value, pointer: &str, see: &mut impl FnMut(&str, &serde_json::Map<String, Value>)) {
    match value {
        Value::Object(members) => {
            see(pointer, members);
            for (name, member) in members {
                let name = name.replace('~', "~0").replace('/', "~1");
                walk(member, &format!("{pointer}/{name}"), see);
            }
        }
        Value::Array(elements) => {
            for (n, element) in elements.iter().enumerate() {
                walk(element, &format!("{pointer}/{n}"), see);
            }
        }
        _ => {}
    }
}

/// The answers of all operations: status, and what they say.
fn answers() -> Vec<(u16, Value)> {
    let mut all = Vec::new();
    for (path, methods) in openapi().json["paths"].as_object().expect("paths") {
        for (method, operation) in methods.as_object().expect("methods") {
            for status in operation["responses"].as_object().expect("responses").keys() {
                let status: u16 = status.parse().expect("a status");
                let (_, answer) = openapi().answer(method, path, status).expect("an answer");
                all.push((status, answer.clone()));
            }
        }
    }
    all
}

/// The rules that an answer can name, except those of schemas.
fn rules(answer: &Value) -> Vec<String> {
    let listed = answer.pointer("/content/application~1json/x-rules");
    let listed = listed.and_then(Value::as_array).into_iter().flatten();
    listed
        .map(|rule| rule.as_str().expect("a rule").to_owned())
        .collect()
}

#[test]
fn anybody_gets_them_as_they_are() {
    let world = World::new();
    for (path, document) in [("/v1/openapi.json", openapi()), ("/v1/asyncapi.json", asyncapi())] {
        let answer = world.send(ask("GET", path));
        assert_eq!(answer.is_ok().json, document.json);
        assert_eq!(document.json["info"]["version"], json!(env!("CARGO_PKG_VERSION")));
    }
}

/// Newsrooms have firewalls: whatever a document refers to, the bus has.
#[test]
fn every_reference_leads_to_the_bus() {
    let world = World::new();
    let mut waiting = vec!["openapi.json".to_owned(), "asyncapi.json".to_owned()];
    let mut seen = BTreeSet::new();
    while let Some(file) = waiting.pop() {
        let answer = world.send(ask("GET", format!("/v1/{file}")));
        let document = &answer.is_ok().json;
        walk(document, "", &mut |place, members| {
            let reference = members.get("$ref").and_then(Value::as_str).unwrap_or("#");
            match reference.strip_prefix('#') {
                Some(target) => assert!(document.pointer(target).is_some(), "{file}{place}: {reference}"),
                None if seen.insert(reference.to_owned()) => waiting.push(reference.to_owned()),
                None => {}
            }
        });
    }
    let schemas = SCHEMAS.iter().map(|name| format!("schemas/{name}.schema.json"));
    assert_eq!(seen, schemas.collect());
    for other in ["schemas/envelope", "schemas/..%2Fopenapi.json", "schemas/"] {
        world
            .send(ask("GET", format!("/v1/{other}")))
            .is_refused(404, "route.not_found");
    }
}

#[test]
fn every_example_is_valid() {
    let mut examples = 0;
    walk(&openapi().json, "", &mut |place, members| {
        if let (Some(example), Some(_)) = (members.get("example"), members.get("schema")) {
            examples += 1;
            let faults = openapi().faults(&format!("{place}/schema"), example);
            assert_eq!(faults, [""; 0], "{place}");
        }
    });
    assert!(examples > 20, "{examples}");
}

#[test]
fn the_rules_of_an_answer_are_those_of_its_status() {
    let mut documented = BTreeSet::new();
    for (status, answer) in answers() {
        for rule in rules(&answer) {
            let known = about(&rule).unwrap_or_else(|| panic!("{rule} is none"));
            assert!(
                known.appears.contains(&Appears::Refusal(status)),
                "{rule}: {status}"
            );
            documented.insert(rule);
        }
    }
    let refusing = TABLE
        .iter()
        .filter(|known| matches!(known.appears[0], Appears::Refusal(_)));
    for known in refusing {
        // of a method that has no operation, and of one line in an answer 200
        let elsewhere = matches!(known.rule, "method.not_allowed" | "batch.not_attempted");
        assert!(
            elsewhere || documented.contains(known.rule),
            "{} is nowhere",
            known.rule
        );
    }
}

#[test]
fn a_publish_can_be_refused_by_every_schema_rule() {
    let media = openapi()
        .json
        .pointer("/components/responses/PublishInvalid/content/application~1json")
        .expect("the refusal");
    for name in SCHEMAS {
        for keyword in SCHEMA_KEYWORDS {
            let rule = format!("{name}.{}", keyword.rule);
            assert!(names(media, &json!(rule)), "{rule}");
        }
    }
    for other in [
        "envelope.allOf",
        "story.required",
        "envelope.formatXuuid",
        "tenant.not_found",
    ] {
        assert!(!names(media, &json!(other)), "{other}");
    }
}

#[test]
fn who_may_call_is_what_the_path_says() {
    let mut ids = BTreeSet::new();
    for (path, methods) in openapi().json["paths"].as_object().expect("paths") {
        for (method, operation) in methods.as_object().expect("methods") {
            let expected = match path.as_str() {
                p if p.starts_with("/admin/") => json!([{"token": ["sombus/admin"]}]),
                p if p.contains("/iam/") => json!([{"signature": []}]),
                p if p.ends_with("/snapshot") => {
                    json!([{"token": ["sombus/consume"]}, {"token": ["sombus/publish"]}])
                }
                p if p.contains("/consumers/") => json!([{"token": ["sombus/consume"]}]),
                p if p.starts_with("/tenants/") || p.starts_with("/jwt/") => {
                    json!([{"token": ["sombus/publish"]}])
                }
                "/oauth/token" => json!([{"client": []}, {}]),
                _ => json!([]),
            };
            assert_eq!(operation["security"], expected, "{method} {path}");
            let id = operation["operationId"].as_str().expect("an id");
            assert!(ids.insert(id), "{id} stands twice");
            let named: Vec<&str> = path.split('/').filter(|s| s.starts_with('{')).collect();
            let parameters = operation["parameters"].as_array().cloned().unwrap_or_default();
            let in_path: Vec<String> = parameters
                .iter()
                .filter_map(|p| openapi().json.pointer(p["$ref"].as_str()?.strip_prefix('#')?))
                .filter(|p| p["in"] == "path")
                .map(|p| format!("{{{}}}", p["name"].as_str().expect("a name")))
                .collect();
            assert_eq!(in_path, named, "{method} {path}");
        }
    }
}

/// Generators of clients stumble over these, or make clients that refuse a valid answer.
#[test]
fn generators_understand_every_schema() {
    let mut faults = Vec::new();
    walk(&openapi().json["components"], "", &mut |place, members| {
        let mut fault = |what: &str| faults.push(format!("{place}: {what}"));
        if members.contains_key("$ref") && members.len() > 1 {
            fault("`$ref` has siblings");
        }
        if members.contains_key("const") && !members.contains_key("type") {
            fault("`const` without `type`");
        }
        if members.get("type") == Some(&json!("array")) && !members.contains_key("items") {
            fault("an array without `items`");
        }
        let values = members.get("enum").and_then(Value::as_array);
        if values.is_some_and(|values| values.contains(&Value::Null)) {
            fault("`null` in an `enum`");
        }
        let properties = members.get("properties").and_then(Value::as_object);
        if properties.is_some_and(|properties| properties.values().any(Value::is_boolean)) {
            fault("a member with a boolean as its schema");
        }
        let free = members.get("type") == Some(&json!("object")) && properties.is_none();
        if free && !members.contains_key("additionalProperties") {
            fault("a free object without `additionalProperties`");
        }
    });
    let schemas = openapi().json["components"]["schemas"].as_object();
    let generated = schemas.expect("schemas");
    for name in generated.keys() {
        // Go's constructor of `Tenant` is `NewTenant`; Java's client imports `java.util.function.*`.
        let is_constructor = name
            .strip_prefix("New")
            .is_some_and(|other| generated.contains_key(other));
        if is_constructor || ["Consumer", "Function", "Supplier"].contains(&name.as_str()) {
            faults.push(format!("{name}: the name of something else in Go or Java"));
        }
    }
    assert_eq!(faults, [""; 0]);
}

/// Answers can get new members, and a generated client has to read them then.
#[test]
fn every_object_of_an_answer_is_open() {
    let mut waiting: Vec<&Value> = Vec::new();
    let answers = answers();
    waiting.extend(answers.iter().map(|(_, answer)| answer));
    let (mut seen, mut objects) = (BTreeSet::new(), 0);
    while let Some(value) = waiting.pop() {
        walk(value, "", &mut |place, members| {
            let target = members.get("$ref").and_then(Value::as_str);
            if let Some(target) = target.and_then(|target| target.strip_prefix('#'))
                && seen.insert(target.to_owned())
            {
                waiting.push(openapi().json.pointer(target).expect("a schema"));
            }
            if members.get("type") == Some(&json!("object")) {
                objects += 1;
                let open = members.get("additionalProperties") == Some(&json!(true));
                assert!(open, "{place}: {members:?}");
            }
        });
    }
    assert!(objects > 30, "{objects}");
}

/// The schema of SOM's own file, as it stands in the document.
#[test]
fn the_envelope_is_that_of_som() {
    let file = include_str!("../../../som/schemas/envelope.schema.json");
    let text = file.replace(
        "#/$defs/originating_system",
        "#/components/schemas/OriginatingSystem",
    );
    let mut som: Value = serde_json::from_str(&text).expect("JSON");
    // The same, in words that generators of clients understand.
    let members = som["properties"].as_object_mut().expect("properties");
    for refused in ["source", "signature"] {
        assert_eq!(members.remove(refused), Some(json!(false)), "{refused}");
    }
    for free in ["payload", "_actors"] {
        members[free]["additionalProperties"] = json!(true);
    }
    members["modification_header"]["properties"]["history"] = json!({"description": "An array."});
    members["@context"] = json!({});
    let mut schemas = openapi().json["components"]["schemas"].clone();
    // SOM describes no member.
    for name in ["Envelope", "OriginatingSystem"] {
        let members = schemas[name]["properties"].as_object_mut().expect("properties");
        for member in members.values_mut() {
            member.as_object_mut().expect("an object").remove("description");
        }
    }
    assert_eq!(schemas["OriginatingSystem"], som["$defs"]["originating_system"]);
    let mut ours = schemas["Envelope"].clone();
    for schema in [&mut som, &mut ours] {
        for name in ["$schema", "$id", "$defs", "title", "description"] {
            schema.as_object_mut().expect("an object").remove(name);
        }
    }
    assert_eq!(ours, som);
}

fn messages(document: &Document) -> Vec<(&String, &Value)> {
    let messages = document.json["components"]["messages"].as_object();
    messages.expect("messages").iter().collect()
}

#[test]
fn every_family_is_a_message_with_an_example() {
    let names: BTreeSet<&str> = messages(asyncapi())
        .into_iter()
        .map(|(name, _)| name.as_str())
        .collect();
    let families = SCHEMAS.iter().copied().filter(|schema| *schema != "envelope");
    assert_eq!(names, families.chain(["other", "received"]).collect());
    for (name, message) in messages(asyncapi()) {
        let examples = message["examples"].as_array().expect("examples");
        assert!(!examples.is_empty(), "{name}");
        for example in examples {
            let payload = format!("/components/messages/{name}/payload/schema");
            assert_eq!(
                asyncapi().faults(&payload, &example["payload"]),
                [""; 0],
                "{name}"
            );
            if let Some(headers) = example.get("headers") {
                let attributes = "/components/messageTraits/attributes/headers";
                assert_eq!(asyncapi().faults(attributes, headers), [""; 0], "{name}");
            }
        }
    }
}

#[test]
fn the_attributes_are_those_that_travel() {
    let text = String::new;
    let attributes = Attributes {
        message_type: text(),
        family: Some(text()),
        topic: text(),
        correlation_id: text(),
        producer_id: "p1".parse().expect("an id"),
        system_id: text(),
        som_version: text(),
        trace: TraceContext::of_headers(crate::trace_context::PARENT, Some("a=1")),
        story_epoch: Some(1),
    };
    let headers = &asyncapi().json["components"]["messageTraits"]["attributes"]["headers"];
    let mut documented: Vec<&str> = headers["properties"]
        .as_object()
        .expect("properties")
        .keys()
        .map(String::as_str)
        .collect();
    documented.retain(|name| *name != "redelivery");
    let mut travelling: Vec<&str> = attributes.pairs().map(|(name, _)| name).collect();
    travelling.sort_unstable();
    documented.sort_unstable();
    assert_eq!(documented, travelling);
}

#[test]
fn what_a_receive_gives_is_what_the_document_says() {
    let world = World::new();
    let room = world.room();
    for message in [note(1), snapshot(2, 1)] {
        let answer = world.send(ask("POST", room.publish()).of(&room.producer).json(&message));
        assert_eq!(answer.status, 202, "{}", answer.json);
    }
    let received = world.receive(&room, "");
    assert_eq!(received.len(), 2);
    for message in received {
        let schema = "/components/messages/received/payload/schema";
        assert_eq!(asyncapi().faults(schema, &message), [""; 0]);
    }
}

/// The token route's errors are no rules, and no rule is taken for one.
#[test]
fn the_token_route_is_apart() {
    let errors = openapi()
        .json
        .pointer("/components/schemas/TokenError/properties/error/enum");
    for error in errors.and_then(Value::as_array).expect("errors") {
        assert!(!ALL.contains(&error.as_str().expect("an error")));
    }
}
