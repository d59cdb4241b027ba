//! `functions/build` as `sam build` calls it, with a stand-in for cargo-lambda.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

const FUNCTIONS: [&str; 4] = ["Publish", "Pull", "DeadLetters", "Setup"];
/// Like cargo-lambda, it removes and writes every program each time, whichever is asked for.
const CARGO: &str = r#"#!/bin/sh
case "$*" in *--version) exit ;; esac
echo "$*" > "$CARGO_TARGET_DIR/arguments"
while [ "$1" != --lambda-dir ]; do shift; done
case "$*" in *aarch64*) machine='\267' ;; *) machine='\076' ;; esac
for name in publish pull support; do
  rm -rf "$2/$name"
  mkdir -p "$2/$name"
  printf 'ELF ELF ELF ELF ..' > "$2/$name/bootstrap"
  sleep 0.01
  printf "$machine\000 $name" >> "$2/$name/bootstrap"
done
"#;

struct Sam {
    target: tempfile::TempDir,
}

impl Sam {
    fn new() -> Self {
        let target = tempfile::tempdir().unwrap();
        let cargo = target.path().join("bin/cargo");
        std::fs::create_dir(cargo.parent().unwrap()).unwrap();
        std::fs::write(&cargo, CARGO).unwrap();
        std::fs::set_permissions(&cargo, std::fs::Permissions::from_mode(0o755)).unwrap();
        Self { target }
    }

    fn folder(&self, function: &str) -> PathBuf {
        self.target.path().join("artifacts").join(function)
    }

    fn build(&self, function: &str, architecture: &str) -> Output {
        self.build_with(function, architecture, &[])
    }

    fn build_with(&self, function: &str, architecture: &str, variables: &[(&str, &str)]) -> Output {
        std::fs::create_dir_all(self.folder(function)).unwrap();
        let path = std::env::var("PATH").unwrap();
        Command::new("make")
            .arg(format!("build-{function}Function"))
            .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap())
            .env("PATH", format!("{}/bin:{path}", self.target.path().display()))
            .env("CARGO_TARGET_DIR", self.target.path())
            .env("ARTIFACTS_DIR", self.folder(function))
            .env("STORYBUS_ARCHITECTURE", architecture)
            .env_remove("STORYBUS_CARGO")
            .env_remove("STORYBUS_BUILD_PROFILE")
            .envs(variables.iter().copied())
            .output()
            .unwrap()
    }
}

#[test]
fn functions_are_built_in_parallel() {
    let sam = Sam::new();
    // What a build for this machine with the profile `lambda` leaves there.
    std::fs::create_dir(sam.target.path().join("lambda")).unwrap();
    std::fs::write(sam.target.path().join("lambda/publish"), "a file").unwrap();
    std::thread::scope(|scope| {
        for function in FUNCTIONS {
            let sam = &sam;
            scope.spawn(move || {
                let output = sam.build(function, "arm64");
                assert!(output.status.success(), "{function}: {output:?}");
            });
        }
    });
    for (function, name) in FUNCTIONS.iter().zip(["publish", "pull", "support", "support"]) {
        let program = std::fs::read(sam.folder(function).join("bootstrap")).unwrap();
        assert!(program.ends_with(format!(" {name}").as_bytes()), "{function}");
    }
}

#[test]
fn an_unknown_architecture_is_refused() {
    let output = Sam::new().build("Publish", "arm");
    assert!(!output.status.success());
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(
        error.contains("STORYBUS_ARCHITECTURE must be arm64 or x86_64"),
        "{error}"
    );
}

#[test]
fn an_operators_login_does_not_choose_the_profile() {
    let cases: [(&[(&str, &str)], &str); 2] = [
        (&[("STORYBUS_PROFILE", "dev")], "lambda"),
        (&[("STORYBUS_BUILD_PROFILE", "dev")], "dev"),
    ];
    for (variables, profile) in cases {
        let sam = Sam::new();
        let output = sam.build_with("Publish", "arm64", variables);
        assert!(output.status.success(), "{variables:?}: {output:?}");
        let arguments = std::fs::read_to_string(sam.target.path().join("arguments")).unwrap();
        assert!(
            arguments.contains(&format!("--profile {profile} ")),
            "{variables:?}: {arguments}"
        );
    }
}
