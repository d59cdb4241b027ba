//! The command line with the AWS profiles that people have, against a server that plays AWS.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;

const CONFIG: &str = r#"
[profile identity-center]
sso_session = newsroom
sso_account_id = 111122223333
sso_role_name = Operator

[sso-session newsroom]
sso_region = eu-central-1
sso_start_url = https://newsroom.awsapps.example/start

[profile login]
login_session = arn:aws:iam::111122223333:user/desk

[profile process]
credential_process = echo '{"Version": 1, "AccessKeyId": "PROCESS", "SecretAccessKey": "s"}'
"#;

/// What `aws sso login` keeps, at the SHA-1 of the session's name.
const SSO: (&str, &str) = (
    ".aws/sso/cache/69ff420b82eef2a15f25df97a2a223a94d95a832.json",
    r#"{"accessToken": "t", "expiresAt": "2099-01-01T00:00:00Z"}"#,
);
/// What `aws login` keeps, at the SHA-256 of the session's name.
const LOGIN: (&str, &str) = (
    ".aws/login/cache/0f8a329cdc8e56a7b1a128a70aba63285df891c412212bd302b02d71a72eb1a8.json",
    r#"{"accessToken": {"accessKeyId": "LOGIN", "secretAccessKey": "s", "sessionToken": "t",
        "accountId": "111122223333", "expiresAt": "2099-01-01T00:00:00Z"},
        "tokenType": "aws_sigv4", "refreshToken": "r", "clientId": "c", "dpopKey": "k"}"#,
);
const ROLE: &str = r#"{"roleCredentials": {"accessKeyId": "CENTER", "secretAccessKey": "s",
    "sessionToken": "t", "expiration": 4070908800000}}"#;
const NO_STACK: &str = "<ErrorResponse><Error><Code>ValidationError</Code>\
    <Message>Stack with id bus does not exist</Message></Error></ErrorResponse>";

/// Answers requests until CloudFormation is asked, and says by which access key.
fn played(listener: &TcpListener) -> String {
    loop {
        let (stream, _) = listener.accept().unwrap();
        let (path, key) = request(&stream);
        let (status, body) = if path.starts_with("/federation/credentials") {
            ("200 OK", ROLE)
        } else {
            ("400 Bad Request", NO_STACK)
        };
        answer(&stream, status, body);
        if let Some(key) = key {
            return key;
        }
    }
}

fn answer(mut stream: &TcpStream, status: &str, body: &str) {
    let length = body.len();
    let head = format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n");
    stream.write_all(format!("{head}{body}").as_bytes()).unwrap();
}

/// The path of a request, and the access key that signed it.
fn request(stream: &TcpStream) -> (String, Option<String>) {
    let mut reader = BufReader::new(stream);
    let (mut lines, mut length) = (Vec::new(), 0);
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).unwrap();
        if line.trim().is_empty() {
            break;
        }
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().unwrap();
        }
        lines.push(line);
    }
    reader.read_exact(&mut vec![0; length]).unwrap();
    let path = lines[0].split(' ').nth(1).unwrap().to_owned();
    let signed = lines.iter().find_map(|line| line.split_once("Credential="));
    let key = signed.map(|(_, scope)| scope.split('/').next().unwrap().to_owned());
    (path, key)
}

fn home_with_profiles() -> tempfile::TempDir {
    let home = tempfile::tempdir().unwrap();
    for (name, text) in [(".aws/config", CONFIG), SSO, LOGIN] {
        let file = home.path().join(name);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, text).unwrap();
    }
    home
}

#[test]
fn deploy_check_takes_every_kind_of_profile() {
    let home = home_with_profiles();
    for (profile, key) in [
        ("identity-center", "CENTER"),
        ("login", "LOGIN"),
        ("process", "PROCESS"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let asked = std::thread::spawn(move || played(&listener));
        let error = deploy_check(home.path(), profile, &address);
        assert!(
            error.contains("Stack with id bus does not exist"),
            "{profile}: {error}"
        );
        assert_eq!(asked.join().unwrap(), key);
    }
}

#[test]
fn an_operator_logs_in_with_an_aws_profile() {
    const TOKEN: (&str, &str) = ("200 OK", r#"{"access_token": "t"}"#);
    const LIST: (&str, &str) = ("200 OK", r#"{"tenants": []}"#);
    let home = home_with_profiles();
    for (profile, answers, says) in [
        ("process", &[TOKEN, LIST][..], None),
        (
            "login",
            &[("401 Unauthorized", r#"{"error": "invalid_client"}"#)],
            Some("role_arn"),
        ),
        (
            "process",
            &[("403 Forbidden", r#"{"message": "Forbidden"}"#)],
            Some("execute-api:Invoke"),
        ),
        ("none", &[], Some("log in to AWS first")),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let asked = std::thread::spawn(move || {
            let exchange = |(status, body): &(&str, &str)| {
                let (stream, _) = listener.accept().unwrap();
                let asked = request(&stream);
                answer(&stream, status, body);
                asked
            };
            answers.iter().map(exchange).collect::<Vec<_>>()
        });
        let config = format!("[profiles.bus]\nurl = '{address}'\nclient_id = 'o1'\naws_identity = true");
        std::fs::write(home.path().join("bus.toml"), config).unwrap();
        let mut command = storybus(home.path(), profile, &address);
        command
            .env("AWS_REGION", "eu-central-1")
            .args(["workspaces", "list"]);
        match says {
            None => command.args(["--config", "bus.toml", "--profile", "bus"]),
            Some(_) => command.args(["--aws-identity", "--url", &address, "--client-id", "o1"]),
        };
        let output = command.output().unwrap();
        assert_eq!(output.status.success(), says.is_none(), "{output:?}");
        assert!(
            says.is_none_or(|says| String::from_utf8_lossy(&output.stderr).contains(says)),
            "{output:?}"
        );
        let login = ("/v1/iam/token".to_owned(), Some(profile.to_uppercase()));
        assert_eq!(asked.join().unwrap().first(), answers.first().map(|_| &login));
    }
}

/// Plays a deployed stack in an account with this quota. Its bus rejects every login, and `pull` cannot run.
fn account_with_quota(quota: u32) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let base_url = format!("{address}/v1/");
    let outputs = [
        ("ArchiveDays", "30"),
        ("ArchiveTable", "bus-archive"),
        ("BaseUrl", base_url.as_str()),
        ("SigningKeys", "bus-signing-keys"),
        ("Table", "bus-bus"),
    ]
    .map(|(key, value)| {
        format!("<member><OutputKey>{key}</OutputKey><OutputValue>{value}</OutputValue></member>")
    })
    .concat();
    let stack = format!(
        "<Stacks><member><StackId>arn:aws:cloudformation:eu-central-1:111122223333:stack/bus/1</StackId>\
         <Outputs>{outputs}</Outputs></member></Stacks>"
    );
    let settings = format!(r#"{{"AccountLimit": {{"ConcurrentExecutions": {quota}}}}}"#);
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let stream = stream.unwrap();
            match request(&stream).0.as_str() {
                "/" => answer(&stream, "200 OK", &stack),
                "/2016-08-19/account-settings" => answer(&stream, "200 OK", &settings),
                "/2019-09-30/functions/bus-pull/concurrency" => {
                    answer(&stream, "200 OK", r#"{"ReservedConcurrentExecutions": 0}"#);
                }
                path if path.ends_with("/concurrency") => answer(&stream, "200 OK", "{}"),
                _ => answer(&stream, "401 Unauthorized", r#"{"error": "invalid_client"}"#),
            }
        }
    });
    address
}

#[test]
fn deploy_check_warns_of_a_low_quota_and_of_a_reserved_zero() {
    let home = home_with_profiles();
    for (quota, warns) in [(10, true), (1_000, false)] {
        let address = account_with_quota(quota);
        // A temporary file has mode 600.
        let mut file = tempfile::NamedTempFile::new().unwrap();
        let operator = r#"{"client_id": "o1", "client_secret": "s"}"#;
        write!(file, r#"{{"base_url": "{address}/v1/", "operator": {operator}}}"#).unwrap();
        let output = storybus(home.path(), "process", &address)
            .args([
                "deploy-check",
                "bus",
                "--region",
                "eu-central-1",
                "--credentials-file",
            ])
            .arg(file.path())
            .output()
            .unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        let warning = format!("warning: this account runs at most {quota} functions");
        assert_eq!(printed.contains(&warning), warns, "{output:?}");
        assert_eq!(printed.contains("push endpoint"), warns, "{output:?}");
        assert_eq!(
            printed.matches("has a reserved concurrency of 0").count(),
            1,
            "{output:?}"
        );
        assert!(printed.contains("bus-pull has a reserved"), "{output:?}");
        assert!(!printed.contains("not checked"), "{output:?}");
    }
}

/// The program, with this server in place of AWS.
fn storybus(home: &Path, profile: &str, address: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_storybus-with-aws"));
    command
        .env_clear()
        .env("PATH", std::env::var_os("PATH").unwrap())
        .env("HOME", home)
        .env("AWS_PROFILE", profile)
        .env("AWS_ENDPOINT_URL", address)
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .current_dir(home);
    command
}

/// What the command says of its failure.
fn deploy_check(home: &Path, profile: &str, address: &str) -> String {
    let output = storybus(home, profile, address)
        .args(["deploy-check", "bus", "--region", "eu-central-1"])
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}
