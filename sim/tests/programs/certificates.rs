//! Tests that the date follows from the certificates of a scenario, whichever way it was made.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::clusters::{assert_output, wavetank_in, write_cluster};
use super::compose::write_project;
use super::syscalls::require_tool;
use crate::c_compiler::cc;
use crate::program::{SYSTEM_PATH, project_root};
use crate::test_dir::TestDir;

/// The start of a run with [`certificate`] of March 2028.
const DATE: &str = "2028-03-03";

/// What the simulator reads of a certificate in DER that is valid in this `month`, given as `YYMM`.
pub fn certificate(month: &str) -> String {
    format!("0\x1e\x17\r{month}01120000Z\x17\r{month}28120000Z")
}

fn write(directory: &Path, name: &str, text: &str) {
    fs::create_dir_all(directory.join(name).parent().unwrap()).unwrap();
    fs::write(directory.join(name), text).unwrap();
}

fn write_host_that_prints_the_date(name: &str, arguments: &str) -> PathBuf {
    let run = format!("sh -c \"sleep 1; date +%F; sleep 99\" {arguments}");
    write_cluster(name, &format!("cluster = {{ hosts = 1, program = '{run}' }}"))
}

#[test]
fn a_certificate_of_the_project_sets_the_date_and_leftovers_do_not() {
    let directory = write_host_that_prints_the_date("certificate_of_project", "");
    let run = || wavetank_in(&directory, "run s.toml --logs");
    let without = run();
    assert!(without.1.contains("2026-01-01"), "{without:?}");
    write(&directory, "old/expired.crt", &certificate("2606"));
    write(&directory, "fixtures/future.crt", &certificate("4901"));
    write(&directory, "node_modules/theirs.crt", &certificate("2809"));
    write(&directory, "target/.rustc_info.json", "{}");
    write(&directory, "target/tmp/of_a_test.crt", &certificate("2809"));
    assert_eq!(run(), without);

    write(&directory, "deploy/tls/server", &certificate("2803"));
    let with = run();
    assert!(with.1.contains(DATE), "{with:?}");
    write(&directory, "old/replaced.crt", &certificate("2706"));
    write(&directory, "deploy/tls/server", &certificate("2803"));
    assert_eq!(run(), with, "neither an older certificate nor a new mtime matters");
    assert_output(&directory, "run s.toml --logs --set date=2030-01-02", 0, &["2030-01-02"]);
}

#[test]
fn a_certificate_may_be_compiled_into_a_program() {
    let directory = write_host_that_prints_the_date("certificate_in_program", "target/server");
    let bytes: Vec<_> = certificate("2803").bytes().map(|it| it.to_string()).collect();
    let source = format!("const char cert[] = {{{}}}; int main() {{}}", bytes.join(","));
    write(&directory, "src/main.c", &source);
    write(&directory, "target/CACHEDIR.TAG", "");
    write(&directory, "target/other.crt", &certificate("2809"));
    cc(&directory, &["-o", "target/server", "src/main.c"]);
    assert_output(&directory, "run s.toml --logs", 0, &[DATE]);
}

#[test]
fn the_origin_has_the_date_and_a_replay_names_it() {
    let directory = TestDir::new("certificate_origin");
    directory.write_file("server", "#!/bin/sh\n[ $(date +%m) != 03 ] && exec sleep 99");
    directory.write_file("a.pem", &certificate("2803"));
    let storm = "storm --calm --seed 0 --duration 1s --client true --save s.toml";
    let failure = directory.run_wavetank(&format!("{storm} --markdown m.md -- ./server"));
    assert!(failure.exit_code != 0 && failure.collapsed_text.contains(&format!("date {DATE}")));
    let origin = super::another_machine::recorded_by(&directory);
    directory.write_file("a.pem", &certificate("2804"));
    let replay = directory.run_wavetank(&format!("run s.toml --recorded-by {origin}"));
    assert!(
        replay.collapsed_text.contains("was recorded with another date,"),
        "{}",
        replay.raw_text
    );
}

#[test]
fn crash_has_the_date_of_its_directory() {
    let directory = TestDir::new("certificate_crash");
    directory.write_file("a.pem", &certificate("2803")).write_file("day", "2028-03\n");
    let check = "date +%Y-%m | cmp - day";
    let save = "date +%Y-%m > new && sync new && mv new day";
    directory
        .run_with_arguments(&["crash", "--check", check, "--", "sh", "-c", save])
        .assert_exit_and_phrases(0, &[]);
}

#[test]
fn an_application_has_the_date_of_its_mounts() {
    let compose = "services: {app: {image: test, volumes: ['./conf:/conf:ro'],
        command: [sh, -c, 'sleep 1; touch /tmp/now; ls --full-time /tmp/now; sleep 999']}}";
    let directory = write_project("certificate_compose", compose);
    write(&directory, "conf/identity", &certificate("2803"));
    write(&directory, "not_mounted.crt", &certificate("2809"));
    let storm = "storm --compose compose.yaml --client true --calm --seed 0 --duration 1s";
    wavetank_in(&directory, &format!("{storm} --save s.toml --out out"));
    let (_, output) = wavetank_in(&directory, "run s.toml --logs");
    // The client runs outside an image, and so may use any certificate of the project.
    assert!(output.contains("2028-09-03"), "{output}");
    fs::remove_file(directory.join("not_mounted.crt")).unwrap();
    let (_, output) = wavetank_in(&directory, "run s.toml --logs");
    assert!(output.contains(DATE), "{output}");
}

#[test]
fn a_host_has_the_date_of_its_image() {
    let config = "{ image = 'saved.tar', run = 'sh -c \"sleep 1; touch now; ls --full-time now; sleep 99\"' }";
    let body = format!("cluster = {{ node = 'program', hosts = 1, config = {config} }}");
    let directory = write_cluster("certificate_image", &body);
    write(&directory, "root/etc/app/server.crt", &certificate("2803"));
    let mut build = Command::new(project_root().join("sim/tests/programs/images/build.sh"));
    assert!(
        build.arg(&directory).arg("system").env("PATH", SYSTEM_PATH).status().unwrap().success()
    );
    // The project itself has no certificate.
    fs::remove_dir_all(directory.join("root")).unwrap();
    assert_output(&directory, "run s.toml --logs", 0, &[DATE]);
}

#[test]
#[ignore = "slow tier: needs openssl and keytool"]
fn certificates_that_were_made_today_are_valid() {
    require_tool(&["openssl", "version"]);
    require_tool(&["keytool", "-help"]);
    let openssl = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=n1 -keyout key -out";
    let keytool = "keytool -genkeypair -keyalg EC -dname CN=n1 -storepass secret -keystore";
    let export = "keytool -exportcert -rfc -storepass secret -keystore $0 > /tmp/c";
    let verify = "openssl verify -CAfile /tmp/c /tmp/c; sleep 99";
    for (make, export) in [
        (format!("{openssl} made -days 1"), "cp $0 /tmp/c"),
        (format!("{openssl} made -outform DER"), "openssl x509 -inform DER -in $0 -out /tmp/c"),
        (format!("{keytool} made -storetype JKS -keypass secret"), export),
        (format!("{keytool} made -storetype PKCS12"), export),
    ] {
        let run = format!("['sh', '-c', '{export}; {verify}', 'made']");
        let directory = write_cluster(
            "certificate_today",
            &format!("cluster = {{ hosts = 1, program = {run} }}"),
        );
        let made = Command::new("sh").args(["-c", &make]).current_dir(&directory).output().unwrap();
        assert!(made.status.success(), "{made:?}");
        assert_output(&directory, "run s.toml --logs", 0, &["/tmp/c: OK"]);
        assert_output(&directory, "run s.toml --logs --set date=2026-01-01", 0, &["not yet valid"]);
    }
}
