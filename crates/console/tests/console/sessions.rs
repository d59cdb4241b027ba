//! Signing in, and the ways in which a session ends.

use serde_json::json;

use crate::world::{Client, World, encoded};

#[test]
fn a_wrong_id_and_a_wrong_secret_get_one_answer_and_the_limit_of_the_token_route() {
    let world = World::new();
    let unknown = world.try_to_sign_in("ounknown", &world.admin.secret);
    assert!(!unknown.html.contains(&world.admin.secret));
    for _ in 0..10 {
        let wrong = world.try_to_sign_in(&world.admin.id, "wrong");
        assert_eq!(
            (wrong.status, wrong.text(), wrong.cookie()),
            (403, unknown.text(), String::new())
        );
    }
    assert_eq!(
        world
            .try_to_sign_in(&world.admin.id, &world.admin.secret)
            .says("Too many attempts")
            .status,
        429
    );
    assert_eq!(world.token(&world.admin)["error"], "slow_down");
}

#[test]
fn a_successful_sign_in_ends_the_browser_s_former_session_and_no_other() {
    for way in ["secret", "ticket", "single sign-on", "wrong secret"] {
        let world = World::new();
        let [former, colleague] = [(); 2].map(|()| world.sign_in(&world.admin));
        let with_secret = |secret| {
            world.post(
                &former,
                "session",
                &[("client_id", &world.admin.id), ("client_secret", secret)],
            )
        };
        let new = match way {
            "secret" => with_secret(&world.admin.secret),
            "wrong secret" => with_secret("wrong"),
            "ticket" => {
                let ticket = world.manage("POST", "tickets", json!({}));
                world.post(
                    &former,
                    "session",
                    &[("ticket", ticket["ticket"].as_str().unwrap())],
                )
            }
            _ => {
                let (attempt, back) = world.begin_sso(&former, "overview");
                world.get(&format!("{former}; {attempt}"), &back)
            }
        };
        let works = [&former, &new.cookie(), &colleague].map(|it| world.get(it, "overview").status == 200);
        let has_failed = way == "wrong secret";
        assert_eq!(works, [has_failed, !has_failed, true], "{way}");
    }
}

#[test]
fn a_session_ends_with_its_time_its_secret_its_operator_or_a_sign_out() {
    for ending in [
        "time",
        "secret",
        "disabled",
        "enabled again",
        "deleted",
        "sign-out",
    ] {
        let world = World::new();
        let night = world.create("operators", json!({"name": "night", "role": "admin"}));
        let path = format!("operators/{}", night.id);
        let signed_in = world.try_to_sign_in(&night.id, &night.secret);
        assert!(
            signed_in
                .header("set-cookie")
                .ends_with("; Path=/; Max-Age=36000; HttpOnly; SameSite=Lax; Secure")
        );
        let cookie = signed_in.cookie();
        world.manage("POST", &format!("{path}/secrets"), json!({}));
        let first =
            world.manage("GET", &format!("{path}/secrets"), json!({}))["secrets"][0]["secret_id"].take();
        world.wait(35_999);
        assert_eq!(world.get(&cookie, "overview").status, 200);
        match ending {
            "time" => world.wait(1),
            "secret" => drop(world.manage(
                "DELETE",
                &format!("{path}/secrets/{}", first.as_str().unwrap()),
                json!({}),
            )),
            "disabled" => drop(world.manage("PATCH", &path, json!({"disabled": true}))),
            "enabled again" => {
                world.manage("PATCH", &path, json!({"disabled": true}));
                world.manage("PATCH", &path, json!({"disabled": false}));
                assert_eq!(world.get(&world.sign_in(&night), "overview").status, 200);
            }
            "deleted" => drop(world.manage("DELETE", &path, json!({}))),
            _ => drop(world.post(&cookie, "sign-out", &[])),
        }
        assert_eq!(
            world.get(&cookie, "audit?q=a").header("location"),
            "sign-in?next=audit%3Fq%3Da",
            "{ending}"
        );
        let form = world.post(&cookie, "workspace-new", &[("name", "typed by hand")]);
        assert!(
            form.says("Nothing was done")
                .html
                .contains(r#"name="name" value="typed by hand""#)
        );
    }
}

#[test]
fn a_sign_out_lasts_as_long_as_the_session_would() {
    for is_for_everyone in [false, true] {
        let world = World::new();
        // An earlier sign-out of everyone must not hide this one.
        world.manage("DELETE", "sessions", json!({}));
        world.wait(1);
        let cookie = world.sign_in(&world.admin);
        match is_for_everyone {
            true => drop(world.manage("DELETE", "sessions", json!({}))),
            false => drop(world.post(&cookie, "sign-out", &[])),
        }
        world.wait(35_999);
        assert_eq!(world.get(&cookie, "overview").status, 303);
    }
}

/// A neighbouring host can set a cookie that lacks the prefix.
#[test]
fn only_safari_on_this_machine_has_a_cookie_without_the_host_prefix() {
    let world = World::new();
    let cookie = world.sign_in(&world.admin).replace("__Host-", "");
    for (agent, host, other_header, status) in [
        ("Safari/605", "localhost", "accept", 200),
        ("Safari/605", "bus.example", "accept", 303),
        ("Safari/605", "localhost", "forwarded", 303),
        ("Safari/605", "localhost", "x-forwarded-for", 303),
        ("Safari/605", "localhost", "x-forwarded-proto", 303),
        ("Chrome/140 Safari/537", "localhost", "accept", 303),
    ] {
        let headers = [
            ("cookie", cookie.as_str()),
            ("user-agent", agent),
            ("host", host),
            (other_header, "x"),
        ];
        let page = world.send("GET", "/console/workspaces", &headers, "");
        assert_eq!(page.status, status, "{agent} {host} {other_header}");
    }
}

#[test]
fn a_session_is_no_access_token_and_the_reverse() {
    let world = World::new();
    let cookie = world.sign_in(&world.admin);
    let bearer = cookie.replace("__Host-storybus=", "Bearer ");
    assert_eq!(
        world
            .send(
                "GET",
                "/v1/admin/tenants",
                &[("cookie", &cookie), ("authorization", &bearer)],
                ""
            )
            .status,
        401
    );
    let token = world.token(&world.admin);
    assert_eq!(
        world
            .get(
                &format!("__Host-storybus={}", token["access_token"].as_str().unwrap()),
                "overview"
            )
            .status,
        303
    );
}

#[test]
fn a_ticket_works_once_for_five_minutes_and_survives_a_link_preview() {
    let world = World::new();
    let tickets = [(); 2].map(|()| {
        world.manage("POST", "tickets", json!({}))["ticket"]
            .as_str()
            .unwrap()
            .to_owned()
    });
    let redeem = |n: usize| world.post("", "session", &[("ticket", &tickets[n])]);
    assert_eq!(
        world.get("", &format!("sign-in?ticket={}", tickets[0])).cookie(),
        ""
    );
    world.wait(299);
    assert_eq!(world.get(&redeem(0).cookie(), "operators").status, 200);
    redeem(0).says("used already");
    world.wait(1);
    redeem(1).says("has expired");
}

#[test]
fn the_session_of_a_ticket_ends_only_with_the_secret_of_its_token() {
    let world = World::new();
    let old = world.create("operators", json!({"name": "night", "role": "admin"}));
    let secrets = format!("operators/{}/secrets", old.id);
    let first = world.manage("GET", &secrets, json!({}))["secrets"][0]["secret_id"].take();
    let second = world.manage("POST", &secrets, json!({}));
    let new = Client {
        id: old.id.clone(),
        secret: second["client_secret"].as_str().unwrap().to_owned(),
    };
    let cookies = [&old, &new].map(|client| {
        let answer = world.call(client, "POST", "admin/tickets", json!({}));
        world
            .post("", "session", &[("ticket", answer["ticket"].as_str().unwrap())])
            .cookie()
    });
    let statuses = || {
        cookies
            .each_ref()
            .map(|cookie| world.get(cookie, "overview").status)
    };
    assert_eq!(statuses(), [200, 200]);
    world.manage(
        "DELETE",
        &format!("{secrets}/{}", first.as_str().unwrap()),
        json!({}),
    );
    assert_eq!(statuses(), [303, 200]);
}

#[test]
fn plain_http_signs_in_only_on_this_machine() {
    let world = World::new();
    let form = encoded(&[
        ("client_id", &world.admin.id),
        ("client_secret", &world.admin.secret),
    ]);
    for (origin, allowed) in [
        ("http://localhost:8787", true),
        ("http://127.0.0.1", true),
        ("http://[::1]:80", true),
        ("https://bus.example", true),
        ("http://bus.example", false),
        ("http://localhost.example", false),
        ("http://notlocalhost", false),
        ("http://127.0.0.1.example", false),
        ("http://192.0.2.7:8787", false),
    ] {
        let (scheme, host) = origin.split_once("://").unwrap();
        let answer = world.send(
            "POST",
            "/console/session",
            &[("host", host), ("origin", origin)],
            &form,
        );
        assert_eq!(answer.cookie().is_empty(), !allowed, "{origin}");
        let page = world.send(
            "GET",
            "/console/sign-in",
            &[("host", host), ("x-forwarded-proto", scheme)],
            "",
        );
        assert_eq!(
            (
                page.html.contains("client_secret"),
                page.text().contains("plain HTTP")
            ),
            (allowed, !allowed),
            "{origin}"
        );
    }
}

#[test]
fn signing_in_never_leads_out_of_the_console() {
    let world = World::new();
    let after = |next| {
        world.post(
            "",
            "session",
            &[
                ("client_id", &world.admin.id),
                ("client_secret", &world.admin.secret),
                ("next", next),
            ],
        )
    };
    for next in [
        "https://other.example",
        "//other.example",
        "/\\other",
        "javascript:1",
        "../v1",
        "a\r\nb: c",
        "",
    ] {
        assert_eq!(after(next).header("location"), "overview", "{next}");
    }
    assert_eq!(
        after("story?id=a/b\r\n").header("location"),
        "story?id=a%2Fb%0D%0A"
    );
}

#[test]
fn only_browsers_are_sent_from_the_root_to_the_console() {
    let world = World::new();
    assert_eq!(
        world
            .send("GET", "/", &[("accept", "text/html,*/*")], "")
            .header("location"),
        "console/overview"
    );
    assert_eq!(
        world.send("GET", "/console/", &[], "").header("location"),
        "overview"
    );
    for method in ["GET", "POST"] {
        assert!(world.send(method, "/", &[], "").html.contains("route.not_found"));
    }
}
