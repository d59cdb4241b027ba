//! An OpenID Connect provider that answers as a test tells it to.

use std::collections::HashMap;
use std::sync::Mutex;

use async_trait::async_trait;
use aws_lc_rs::hmac;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use http::{Request, Response};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use storybus_console::oidc::{Host, Settings};
use storybus_testkit::FakeClock;

pub(crate) const ISSUER: &str = "https://login.example";
pub(crate) const SECRET: &str = "the-client-secret";

/// Members that replace the usual ones. `null` removes one.
#[derive(Default)]
pub(crate) struct Script {
    pub(crate) settings: Value,
    pub(crate) metadata: Value,
    pub(crate) answer: Value,
    /// Of both tokens.
    pub(crate) header: Value,
    pub(crate) id_token: Value,
    pub(crate) user_info: Value,
    /// `null`: the access token is opaque.
    pub(crate) access_token: Value,
    /// The token that another key signs.
    pub(crate) forged: &'static str,
}

pub(crate) struct Provider {
    script: Mutex<Script>,
    clock: FakeClock,
}

fn merged(mut usual: Value, changes: &Value) -> Value {
    let members = usual.as_object_mut().unwrap();
    members.extend(changes.as_object().cloned().unwrap_or_default());
    members.retain(|_, value| !value.is_null());
    usual
}

fn key(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

fn signed(header: &Value, claims: &Value, is_forged: bool) -> String {
    let header = merged(json!({"alg": "EdDSA"}), header);
    let message = [&header, claims]
        .map(|part| BASE64.encode(part.to_string()))
        .join(".");
    let secret = hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes());
    let signature = match header["alg"].as_str() {
        Some("none") => String::new(),
        Some("HS256") => BASE64.encode(hmac::sign(&secret, message.as_bytes())),
        _ => BASE64.encode(key(is_forged.into()).sign(message.as_bytes())),
    };
    format!("{message}.{signature}")
}

fn fields(encoded: &[u8]) -> HashMap<String, String> {
    form_urlencoded::parse(encoded).into_owned().collect()
}

pub(crate) fn settings(changes: &Value) -> Result<Settings, String> {
    let usual = json!({
        "issuer": ISSUER, "client_id": "bus", "client_secret": SECRET, "claim": "groups",
        "redirect_url": "https://bus.example/console/sso", "roles": [{"value": "staff", "role": "admin"}],
    });
    Settings::parse(&merged(usual, changes).to_string())
}

impl Provider {
    pub(crate) fn new(clock: FakeClock) -> Self {
        Self {
            script: Mutex::default(),
            clock,
        }
    }

    /// Replaces the script.
    pub(crate) fn set(&self, write: impl FnOnce(&mut Script)) {
        let mut script = Script::default();
        write(&mut script);
        *self.script.lock().unwrap() = script;
    }

    /// Signs the user in at once. The code has the nonce and the challenge of PKCE.
    pub(crate) fn authorize(url: &str) -> String {
        let query = fields(url.split_once('?').unwrap().1.as_bytes());
        format!(
            "sso?state={}&code={}.{}",
            query["state"], query["nonce"], query["code_challenge"]
        )
    }
}

#[async_trait]
impl Host for Provider {
    async fn settings(&self) -> Result<Settings, String> {
        settings(&self.script.lock().unwrap().settings)
    }

    async fn send(&self, request: Request<Vec<u8>>) -> Result<Response<Vec<u8>>, String> {
        let (script, expiry) = (self.script.lock().unwrap(), self.clock.now().0 / 1000 + 300);
        let answer = match request.uri().path() {
            "/token" => {
                let form = fields(request.body());
                let (nonce, challenge) = form["code"].split_once('.').unwrap();
                assert_eq!(BASE64.encode(Sha256::digest(&form["code_verifier"])), challenge);
                assert_ne!(form["code_verifier"], nonce);
                let id = json!({"iss": ISSUER, "sub": "u1", "aud": "bus", "exp": expiry, "nonce": nonce, "groups": ["staff"]});
                let access =
                    json!({"iss": ISSUER, "sub": "u1", "aud": "account", "azp": "bus", "exp": expiry});
                let access = match &script.access_token {
                    Value::Null => "opaque-token".to_owned(),
                    changes => signed(
                        &script.header,
                        &merged(access, changes),
                        script.forged == "access",
                    ),
                };
                let id = signed(
                    &script.header,
                    &merged(id, &script.id_token),
                    script.forged == "id",
                );
                merged(json!({"id_token": id, "access_token": access}), &script.answer)
            }
            "/userinfo" => merged(json!({"sub": "u1"}), &script.user_info),
            "/keys" => json!({"keys": [
                {"kty": "AKP", "alg": "ML-DSA-44", "pub": 7},
                {"kty": "OKP", "crv": "Ed25519", "x": BASE64.encode(key(0).public_key())},
            ]}),
            _ => {
                let mut usual = json!({"issuer": ISSUER, "jwks_uri": format!("{ISSUER}/keys")});
                for name in ["authorization", "token", "userinfo", "end_session"] {
                    usual[format!("{name}_endpoint")] = format!("{ISSUER}/{name}").into();
                }
                merged(usual, &script.metadata)
            }
        };
        Ok(Response::new(answer.to_string().into_bytes()))
    }
}
