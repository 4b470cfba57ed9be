//! Projects on which the loader must agree with `docker-compose config`.

use std::path::{Path, PathBuf};

use crate::oracle::assert_agrees;
use crate::project;

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name).canonicalize().unwrap()
}

#[test]
#[ignore = "slow tier: needs docker-compose"]
fn long_and_short_syntaxes_with_profiles() {
    for profiles in ["", "other,debug", "*"] {
        assert_agrees(
            &fixture("syntax"),
            &[("COMPOSE_PROFILES", profiles), ("HOME", "/home/user")],
        );
    }
}

#[test]
#[ignore = "slow tier: needs docker-compose"]
fn mounts_networks_and_names() {
    assert_agrees(&fixture("engine"), &[("TOKEN", "secret")]);
}

#[test]
#[ignore = "slow tier: needs docker-compose"]
fn variables() {
    assert_agrees(&fixture("variables"), &[]);
    assert_agrees(&fixture("variables"), &[("SET", "outer"), ("COMPOSE_PROJECT_NAME", "other")]);
}

#[test]
#[ignore = "slow tier: needs docker-compose"]
fn override_extends_and_include() {
    assert_agrees(&fixture("merge"), &[]);
    assert_agrees(&fixture("merge"), &[("COMPOSE_FILE", "compose.yaml"), ("TAG", "outer")]);
}

#[test]
#[ignore = "slow tier: needs docker-compose"]
fn bom_and_crlf() {
    let yaml = "\u{feff}services:\r\n  api:\r\n    image: api:$TAG\r\n";
    assert_agrees(
        project(&[("docker-compose.yml", yaml), (".env", "\u{feff}TAG=1\r\n")]).path(),
        &[],
    );
}

#[test]
#[ignore = "slow tier: needs docker-compose"]
fn layouts_that_compose_tolerates() {
    for command in [
        "[\n      a,\n    ]",
        "[\n    a,\n    b]",
        "\"a\n    b\n    \"",
        "\ta",
        "[a:b, -c, a:1]",
        "|\n      a",
    ] {
        let yaml = format!("services:\n  api:\n    image: api\n    command: {command}");
        assert_agrees(project(&[("compose.yaml", &yaml)]).path(), &[]);
    }
}
