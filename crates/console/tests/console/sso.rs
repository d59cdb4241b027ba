//! Single sign-on: who gets which role, and what the log says when a sign-in fails.

use serde_json::{Value, json};

use crate::log::logged;
use crate::provider::{SECRET, Script, settings};
use crate::world::{Page, World};

/// The cookie of the session, or the log's one line about the failure.
fn outcome(visit: impl FnOnce() -> Page) -> Result<String, String> {
    let (page, log) = logged(visit);
    assert!(
        !log.contains("eyJ") && !log.contains(SECRET) && !log.contains("opaque-token"),
        "{log}"
    );
    if page.status == 303 {
        return Ok(page.cookie());
    }
    assert_eq!(log.matches("single sign-on failed").count(), 1, "{log}");
    Err(log)
}

fn sign_in(world: &World, script: impl FnOnce(&mut Script)) -> Result<String, String> {
    world.provider.set(script);
    outcome(|| world.sso())
}

/// `failure` is a part of the log's line, or empty for a sign-in that works.
#[track_caller]
fn expect(result: Result<String, String>, failure: &str, case: &Value) {
    match result {
        Ok(_) => assert_eq!(failure, "", "{case} signed in"),
        Err(log) => assert!(!failure.is_empty() && log.contains(failure), "{case}: {log}"),
    }
}

#[test]
fn an_id_token_counts_if_it_is_for_this_client_and_this_moment() {
    let world = World::new();
    let now = world.clock.now().0 / 1000;
    for (claims, failure) in [
        (json!({"aud": ["bus", "project"], "azp": "bus"}), ""),
        (json!({"aud": ["bus", "project"]}), "trusted_audiences"),
        (
            json!({"aud": ["bus", "project"], "azp": "project"}),
            "another client",
        ),
        (json!({"aud": "project", "azp": "bus"}), "another client"),
        (json!({"nbf": now + 60, "iat": now + 60}), ""),
        (json!({"nbf": now + 61}), "(nbf)"),
        (json!({"exp": now - 60}), ""),
        (json!({"exp": now - 61}), "(exp)"),
        (json!({"exp": null}), "its exp"),
        (json!({"exp": "NaN"}), "its exp"),
        (json!({"nbf": "soon"}), "its nbf"),
        (json!({"nonce": "another"}), "(nonce)"),
        (json!({"nonce": null}), "(nonce)"),
        (json!({"aud": null}), "another client"),
        (json!({"aud": "bus-test", "azp": "bus"}), "another client"),
        (json!({"iss": null}), "calls itself"),
        (json!({"iss": "accounts.google.com"}), "calls itself"),
        (json!({"groups": "Staff"}), "no value of the claim"),
        (json!({"iss": "https://login.example/"}), "calls itself"),
        (json!({"sub": null}), "no sub"),
        (
            json!({"exp": (now + 9).to_string(), "sub": 17, "amr": "pwd", "address": [], "updated_at": "May"}),
            "",
        ),
        (json!({"groups": "staff"}), ""),
        (json!({"groups": {"staff": {"1": "news.example"}}}), ""),
        (json!({"groups": {"staff": false}}), "no value of the claim"),
        (json!({"groups": "former staff"}), "[former staff]"),
        (json!({"groups": null}), "no usable claim"),
        (
            json!({"groups": null, "_claim_names": {"groups": "src1"}}),
            "group overage",
        ),
    ] {
        expect(sign_in(&world, |p| p.id_token = claims.clone()), failure, &claims);
    }
    expect(
        sign_in(&world, |p| p.forged = "id"),
        "signature is wrong",
        &json!("forged"),
    );
    let trusted = |p: &mut Script| {
        (p.settings, p.id_token) = (json!({"trusted_audiences": ["x"]}), json!({"aud": ["x", "bus"]}))
    };
    sign_in(&world, trusted).unwrap();
}

#[test]
fn a_token_needs_a_signature_of_a_kind_that_the_provider_uses() {
    let world = World::new();
    for (header, announced, failure) in [
        (json!({"alg": "none"}), json!(["none"]), "not supported"),
        (json!({"crit": ["b64"]}), Value::Null, "not supported"),
        (json!({"alg": "HS256"}), Value::Null, "no key"),
        (json!({"alg": "HS256"}), json!(["EdDSA"]), "no key"),
        (json!({"alg": "HS256"}), json!(["HS256"]), ""),
    ] {
        let result = sign_in(&world, |p| {
            p.header = header.clone();
            p.metadata = json!({"id_token_signing_alg_values_supported": announced});
        });
        expect(result, failure, &header);
    }
}

#[test]
fn a_sign_in_ends_only_with_its_whole_state_at_its_own_provider_over_https() {
    let world = World::new();
    let (attempt, back) = world.begin_sso("", "jobs");
    for (page, failure) in [
        (back.replace("&code=", "x&code="), "no cookie"),
        (format!("{back}&iss=https://login.example.org"), "calls itself"),
    ] {
        expect(outcome(|| world.get(&attempt, &page)), failure, &json!(page));
    }
    let headers = [("cookie", attempt.as_str()), ("host", "bus.example")];
    let plain = outcome(|| world.send("GET", &format!("/console/{back}"), &headers, ""));
    expect(plain, "plain HTTP", &json!(headers));
    for (metadata, failure) in [
        (json!({"issuer": "https://login.example.org"}), "calls itself"),
        (
            json!({"token_endpoint": "http://localhost.example/token"}),
            "does not use HTTPS",
        ),
        (
            json!({"jwks_uri": "http://login.example/keys"}),
            "does not use HTTPS",
        ),
    ] {
        world.provider.set(|p| p.metadata = metadata.clone());
        expect(outcome(|| world.get(&attempt, &back)), failure, &metadata);
    }
    for name in ["issuer", "redirect_url"] {
        let error = settings(&json!({name: "http://bus.example/console/sso"})).unwrap_err();
        assert!(error.contains("https://"), "{error}");
    }
}

#[test]
fn the_log_has_the_providers_own_error_without_secrets() {
    let world = World::new();
    let description = format!("secret {SECRET} has expired\r\nfor eyJhbGci.x.y");
    for (answer, failure) in [
        (
            json!({"expires_in": "3599", "scope": ["openid"], "token_type": 1}),
            "",
        ),
        (
            json!({"error": "invalid_client", "error_description": description}),
            "invalid_client: secret … has expired",
        ),
        (json!({"id_token": null}), "no id_token"),
        (json!({"id_token": "a.b.c.d.e"}), "not a signed JWT"),
    ] {
        expect(sign_in(&world, |p| p.answer = answer.clone()), failure, &answer);
    }
    let (attempt, back) = world.begin_sso("", "jobs");
    let denied = back.replace("&code=", "&error=access_denied&error_description=Not+assigned&x=");
    expect(
        outcome(|| world.get(&attempt, &denied)),
        "access_denied: Not assigned",
        &json!("denied"),
    );
    expect(
        outcome(|| world.get("", &back)),
        "no cookie",
        &json!("another browser"),
    );
    world
        .provider
        .set(|p| p.metadata = json!({"authorization_endpoint": "http://login.example/"}));
    expect(
        outcome(|| world.get("", "sso")),
        "does not use HTTPS",
        &json!("plain"),
    );
}

#[test]
fn roles_come_from_user_info_or_the_access_token_only_for_this_person_and_client() {
    let world = World::new();
    let roles = json!({"roles": ["staff"]});
    for (user_info, access_token, forged, failure) in [
        (json!({"realm.access": roles}), Value::Null, "", ""),
        (
            json!({"realm": {"access": roles}, "sub": "u2"}),
            Value::Null,
            "",
            "UserInfo: it is about another person",
        ),
        (
            json!({"error": "invalid_token", "error_description": "opaque-token"}),
            Value::Null,
            "",
            "invalid_token",
        ),
        (Value::Null, json!({"realm": {"access": roles}}), "", ""),
        (
            Value::Null,
            json!({"realm": {"access": roles}}),
            "access",
            "signature is wrong",
        ),
        (
            Value::Null,
            json!({"realm": {"access": roles}, "azp": "other"}),
            "",
            "another client",
        ),
        (
            Value::Null,
            json!({"realm": {"access": roles}, "azp": null}),
            "",
            "another client",
        ),
        (
            Value::Null,
            json!({"realm": {"access": roles}, "sub": "u2"}),
            "",
            "another person",
        ),
        (
            Value::Null,
            json!({"realm": {"access": roles}, "exp": 1}),
            "",
            "(exp)",
        ),
    ] {
        let (case, settings) = (
            json!([user_info, access_token]),
            json!({"claim": "realm.access.roles"}),
        );
        let script = Script {
            settings,
            user_info,
            access_token,
            forged,
            ..Script::default()
        };
        expect(sign_in(&world, |p| *p = script), failure, &case);
    }
}

#[test]
fn only_a_verified_address_gives_a_role() {
    let (world, email) = (World::new(), "Chief@news.example");
    for (verified, user_info, assume_verified, failure) in [
        (json!(true), Value::Null, false, ""),
        (json!("true"), Value::Null, false, ""),
        (json!("false"), Value::Null, false, "email_verified is false"),
        (
            json!(false),
            json!({"email": email}),
            true,
            "email_verified is false",
        ),
        (Value::Null, Value::Null, false, "assume_verified"),
        (Value::Null, Value::Null, true, ""),
        (
            Value::Null,
            json!({"email": email, "email_verified": true}),
            false,
            "",
        ),
        (
            Value::Null,
            json!({"email": "own@news.example", "email_verified": true}),
            false,
            "no value",
        ),
    ] {
        let case = json!([verified, user_info, assume_verified]);
        let script = Script {
            settings: json!({"claim": "email", "assume_verified": assume_verified, "roles": [{"value": "chief@news.example", "role": "admin"}]}),
            id_token: json!({"email": email, "email_verified": verified}),
            user_info,
            ..Script::default()
        };
        expect(sign_in(&world, |p| *p = script), failure, &case);
    }
}

#[test]
fn settings_that_would_grant_by_accident_are_refused() {
    for (entry, fault) in [
        (
            json!({"value": "a", "role": "admin", "workspaces": []}),
            "workspaces must have",
        ),
        (
            json!({"value": "a", "role": "admin", "workspaces": null}),
            "workspaces must have",
        ),
        (
            json!({"value": "a", "role": "admin", "workspace": ["w1"]}),
            "unknown field",
        ),
        (json!({"value": "", "role": "admin"}), "empty value"),
        (json!({"value": "a"}), "missing field"),
        (
            json!({"value": "a", "role": "admin", "workspaces": ["Harbour News"]}),
            "takes ids",
        ),
    ] {
        let error = settings(&json!({"roles": [entry]})).unwrap_err();
        assert!(error.contains(fault), "{error}");
    }
}

#[test]
fn each_request_is_judged_by_the_present_settings_workspace_by_workspace() {
    let world = World::new();
    let [sport, news, other] = ["sport", "news", "other"].map(|name| world.room(name));
    let desks = json!([
        {"value": "sport", "role": "viewer", "workspaces": [sport.id]},
        {"value": "news", "role": "admin", "workspaces": [news.id, sport.id]},
    ]);
    let groups: Vec<_> = (0..2000)
        .map(|n| format!("directory group {n}"))
        .chain(["sport".into(), "news".into()])
        .collect();
    let claims = json!({"groups": groups, "sub": "s".repeat(255), "name": "🦀".repeat(200)});
    let cookie = sign_in(&world, |p| {
        (p.settings, p.id_token) = (json!({"roles": desks}), claims)
    })
    .unwrap();
    assert!(cookie.len() < 4096, "{}", cookie.len());
    let statuses = |page| [&sport, &news, &other].map(|room| world.get(&cookie, &room.page(page)).status);
    assert_eq!(
        [statuses("consumer"), statuses("consumer-form")],
        [[200, 200, 403], [403, 200, 403]]
    );
    assert_eq!(world.get(&cookie, "operators").status, 403);
    let audit = world.get(&cookie, "audit").text();
    assert!(
        audit.contains("news") && !audit.contains("sport") && !audit.contains("other"),
        "{audit}"
    );

    world
        .provider
        .set(|p| p.settings = json!({"roles": [{"value": "news", "role": "viewer"}]}));
    assert_eq!(
        [statuses("consumer"), statuses("consumer-form")],
        [[200; 3], [403; 3]]
    );
    // An admin of all workspaces but one could create an operator for that one.
    let all_but_sport = json!([desks[0], {"value": "news", "role": "admin"}]);
    world
        .provider
        .set(|p| p.settings = json!({"roles": all_but_sport}));
    assert_eq!(statuses("consumer-form"), [403, 200, 200]);
    assert_eq!(world.get(&cookie, "operators").status, 403);
    for settings in [
        json!({}),
        json!({"roles": "broken"}),
        json!({"roles": desks, "claim": "name"}),
        json!({"roles": desks, "client_id": "other"}),
        json!({"roles": desks, "issuer": "https://other.example"}),
    ] {
        world.provider.set(|p| p.settings = settings);
        assert_eq!(statuses("consumer"), [303; 3]);
    }
}

#[test]
fn sign_ins_in_several_tabs_all_finish_and_their_cookies_stay_small() {
    let world = World::new();
    let (first, second) = (world.begin_sso("", "jobs"), world.begin_sso("", "stories"));
    let both = format!("{}; {}", first.0, second.0);
    assert_eq!(
        [&second.1, &first.1].map(|back| world.get(&both, back).header("location").to_owned()),
        ["stories", "jobs"]
    );
    let many: Vec<_> = (0..40).map(|_| world.begin_sso("", "jobs").0).collect();
    let begun = world.get(&many.join("; "), "sso");
    let deleted: Vec<_> = begun
        .headers
        .get_all("set-cookie")
        .iter()
        .skip(1)
        .map(|cookie| cookie.to_str().unwrap())
        .collect();
    let is_deleted = |cookie: &String| {
        deleted
            .iter()
            .any(|deleted| deleted.split('=').next() == cookie.split('=').next())
    };
    assert!(is_deleted(&many[0]) && is_deleted(&many[15]) && !is_deleted(&many[39]));
}

#[test]
fn after_a_sign_out_the_provider_asks_who_is_there() {
    let world = World::new();
    assert!(!world.get("", "sso").header("location").contains("prompt"));
    let out = world.post(&world.sso().cookie(), "sign-out", &[]);
    assert!(
        out.link("Sign out at the identity provider")
            .contains("/end_session?client_id=bus&id_token_hint=")
    );
    let marker = out
        .headers
        .get_all("set-cookie")
        .iter()
        .next_back()
        .unwrap()
        .to_str()
        .unwrap()
        .split(';')
        .next()
        .unwrap();
    for (supported, asks) in [
        (Value::Null, "prompt=login&max_age=60"),
        (json!(["select_account"]), "prompt=select_account"),
        (json!(["none"]), "max_age=0"),
    ] {
        world
            .provider
            .set(|p| p.metadata = json!({"prompt_values_supported": supported}));
        assert!(world.get(marker, "sso").header("location").ends_with(asks));
    }
}

#[test]
fn an_admin_signs_everyone_out_and_the_audit_has_sign_ins() {
    let world = World::new();
    for by_console in [true, false] {
        let cookies = [world.sso().cookie(), world.sign_in(&world.admin)];
        let ticket = world.manage("POST", "tickets", json!({}));
        match by_console {
            true => drop(world.submit(&cookies[0], &world.get(&cookies[0], "sign-out-everyone"), &[])),
            false => drop(world.manage("DELETE", "sessions", Value::Null)),
        }
        let audit = world.manage("GET", "audit?limit=3", Value::Null);
        let said = |n: usize| ["action", "actor"].map(|member| audit["entries"][n][member].as_str().unwrap());
        assert_eq!(said(0)[0], "session.delete_all");
        assert_eq!(
            [said(1), said(2)],
            [["session.create", &world.admin.id], ["session.create", "sso:u1"]]
        );
        world.wait(1);
        let late = world.post("", "session", &[("ticket", ticket["ticket"].as_str().unwrap())]);
        late.says("used already or has expired");
        assert_eq!(
            cookies.map(|cookie| world.get(&cookie, "overview").status),
            [303; 2]
        );
        assert_eq!(world.get(&world.sso().cookie(), "overview").status, 200);
    }
}

fn signed_out_marker(page: &crate::world::Page) -> String {
    let mut cookies = page
        .headers
        .get_all("set-cookie")
        .iter()
        .map(|cookie| cookie.to_str().unwrap());
    cookies
        .find(|cookie| cookie.contains("signed-out"))
        .unwrap()
        .split(';')
        .next()
        .unwrap()
        .to_owned()
}

#[test]
fn after_a_sign_out_an_older_authentication_is_refused() {
    let world = World::new();
    let marker = signed_out_marker(&world.post(&world.sso().cookie(), "sign-out", &[]));
    let now = world.api.bus().ports().clock.now().0 / 1000;
    for (auth_time, prompts, status) in [
        (json!(now - 61), "login", 403),
        (json!((now - 61).to_string()), "none", 403),
        (json!(now - 60), "login", 303),
        (Value::Null, "login", 303),
        (json!(now - 7200), "select_account", 303),
    ] {
        world.provider.set(|p| {
            p.id_token = json!({"auth_time": auth_time});
            p.metadata = json!({"prompt_values_supported": [prompts]});
        });
        let (attempt, back) = world.begin_sso(&marker, "overview");
        assert_eq!(
            world.get(&format!("{attempt}; {marker}"), &back).status,
            status,
            "{auth_time} with {prompts}"
        );
    }
}

#[test]
fn a_refused_user_can_choose_another_account_also_at_cognito() {
    let (world, issuer) = (World::new(), "https://cognito-idp.eu-west-1.amazonaws.com/pool");
    world.provider.set(|p| {
        (p.settings, p.metadata) = (json!({"issuer": issuer}), json!({"issuer": issuer}));
        p.id_token = json!({"iss": issuer, "groups": ["guests"]});
    });
    let refused = world.sso();
    let link = refused
        .says("has no role")
        .link("sign out at the identity provider");
    assert!(link.contains(
        "client_id=bus&redirect_uri=https%3A%2F%2Fbus.example%2Fconsole%2Fsso&response_type=code&scope=openid"
    ));
    for page in ["sso", "sso?state=signed-out&code=unused"] {
        assert!(
            world
                .get(&signed_out_marker(&refused), page)
                .header("location")
                .contains("prompt=login")
        );
    }
}

#[test]
fn someone_whom_the_provider_refuses_can_choose_another_account() {
    for (error, may_choose) in [
        ("access_denied", true),
        ("consent_required", true),
        ("server_error", false),
    ] {
        let world = World::new();
        let (attempt, back) = world.begin_sso("", "jobs");
        let page = world.get(&attempt, &back.replace("&code=", &format!("&error={error}&x=")));
        let cookies = page.headers.get_all("set-cookie").iter();
        let cookies: Vec<_> = cookies
            .filter_map(|it| it.to_str().unwrap().split(';').next())
            .collect();
        let again = world.get(&cookies.join("; "), "sso");
        assert_eq!(
            again.header("location").contains("prompt=login"),
            may_choose,
            "{error}"
        );
    }
}
