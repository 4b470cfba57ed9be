//! Tests hosts that run in an image: its configuration, its files, its users and its ELF interpreters.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use super::clusters::{assert_output, times_of, write_cluster};
use crate::program::{SYSTEM_PATH, parse_json_lines, project_root, scratch_dir, wavetank_command};

/// Runs `images/build.sh`, and returns the directory with its output.
fn build_image(flavour: &str) -> PathBuf {
    let directory = scratch_dir(&format!("test_image_{flavour}"));
    let build = Command::new(project_root().join("sim/tests/programs/images/build.sh"))
        .arg(&directory)
        .arg(flavour)
        .env("PATH", SYSTEM_PATH)
        .output()
        .unwrap();
    assert!(build.status.success(), "{build:?}");
    directory
}

/// An image of this machine's own shell, utilities and C library.
pub fn test_image() -> &'static Path {
    static BUILT: LazyLock<PathBuf> = LazyLock::new(|| build_image("system"));
    &BUILT
}

/// An image of busybox and musl, which has network tools too. Only the slow tier may use it.
pub fn busybox_image() -> &'static Path {
    static BUILT: LazyLock<PathBuf> = LazyLock::new(|| build_image("busybox"));
    &BUILT
}

/// A host that runs `script` in the test image. `keys` are those of `[cluster.config]`.
fn write_host(name: &str, top: &str, keys: &str, script: &str) -> PathBuf {
    write_host_in(test_image(), name, top, keys, script)
}

fn write_host_in(image: &Path, name: &str, top: &str, keys: &str, script: &str) -> PathBuf {
    let directory = write_cluster(
        name,
        &format!(
            "{top}\n[cluster]\nnode = 'program'\nhosts = 1\n[cluster.config]\nimage = 'app.tar'\n\
         run = 'sh /script'\nfiles = 'script:/script'\n{keys}"
        ),
    );
    fs::write(directory.join("script"), format!("{script}\nexec sleep 9999")).unwrap();
    symlink(image.join("saved.tar"), directory.join("app.tar")).unwrap();
    symlink(image.join("layout"), directory.join("layout")).unwrap();
    directory
}

const LOGS: &str = "run s.toml --logs";

#[test]
fn a_host_has_the_configuration_and_only_the_files_of_its_image() {
    let script =
        "echo pid $$ in $PWD: $GREETING $VIA $HOME $(id); ls /usr/bin/env /project; lookup c1";
    let directory = write_host("image_config", "", "", script);
    let lines = [
        "pid 1 in /app: hello entrypoint /root uid=0(root)",
        "'/usr/bin/env': No such",
        "'/project': No such",
        "lookup found 10.1.0.1",
    ];
    assert_output(&directory, LOGS, 0, &lines);
    assert_output(&directory, &format!("{LOGS} --set image=layout"), 0, &lines);
    let overrides = format!(
        "{LOGS} --set user=app folder=/new pid_1=off entrypoint='' cluster.config.env=GREETING=hi"
    );
    assert_output(
        &directory,
        &overrides,
        0,
        &["pid 7 in /new: hi /app uid=70(app) gid=71(app) groups=71(app),5(ssl)"],
    );
    assert_output(
        &directory,
        "run s.toml --set entrypoint=python3",
        6,
        &["the image has no program `python3`"],
    );
}

#[test]
fn a_seed_does_not_depend_on_where_its_image_is() {
    let digest = |name| {
        let directory =
            write_host(name, "", "", "lookup c1; cat /proc/self/maps; ls -liR /app /libc");
        let mut run = wavetank_command(&directory, &["run", "s.toml", "--format", "json"]);
        let result = parse_json_lines(
            &run.env("WAVETANK_STATE", directory.join("state")).output().unwrap().stdout,
        )
        .remove(0);
        assert_eq!(result["verdict"], "pass");
        result["digest"].clone()
    };
    assert_eq!(digest("image_here"), digest("image_in_a_directory_with_a_much_longer_name"));
}

#[test]
#[ignore = "slow tier: needs root"]
fn users_and_permissions_agree_with_linux() {
    let directory = write_host("image_users", "", "", "users $SEED");
    assert!(rustix::process::geteuid().is_root(), "`chroot` needs root");
    for seed in 0..8 {
        let script = format!(
            "mkdir root{seed} && tar -xf \"$0/root.tar\" -C root{seed} && /usr/sbin/chroot root{seed} /bin/users {seed}"
        );
        let real = Command::new("sh")
            .args(["-c", &script])
            .arg(test_image())
            .current_dir(&directory)
            .output()
            .unwrap();
        let real = String::from_utf8(real.stdout).unwrap();
        let output = assert_output(
            &directory,
            &format!("{LOGS} --set cluster.config.env=SEED={seed}"),
            0,
            &[],
        );
        let simulated: Vec<&str> =
            output.lines().filter_map(|line| Some(line.split_once(" out | ")?.1)).collect();
        assert_eq!([simulated.len(), real.lines().count()], [800, 800]);
        simulated
            .into_iter()
            .zip(real.lines())
            .for_each(|(simulated, real)| assert_eq!(simulated, real, "seed {seed}"));
    }
}

#[test]
fn changes_to_an_image_survive_a_power_loss_if_they_are_synced() {
    let script = "[ -e /ran ] && echo found $(find . -type f | sort) $(cat config) . && exec sleep 999
        touch /ran; sleep 2; sed -i s/original/changed/ config; rm doomed; mv old new; rm -r cache; mkdir cache; $SYNC; echo done";
    let top =
        "boot = '1s'\nfault = [{ kind = 'power_loss', when = { printed = 'done' }, lasts = '1s' }]";
    let directory = write_host("image_changes", top, "", script);
    let has_all_changes = |sync: &str, seed| {
        let output = assert_output(
            &directory,
            &format!("{LOGS} --seed {seed} --set cluster.config.env=SYNC={sync}"),
            0,
            &["found"],
        );
        output.contains("found ./config ./new/nested/file changed .")
    };
    assert!((0..8).all(|seed| has_all_changes("sync", seed)));
    assert!(!(0..8).all(|seed| has_all_changes("true", seed)));
}

#[test]
fn mounts_hide_the_image_and_never_change_the_real_machine() {
    let script = "echo sees $(cat own cache/file) $(ls /run/scratch /app) .; echo changed > own; touch /var/run/scratch/x /conf/x /x
        ln own cache/link; mv cache moved; ls .git";
    let keys = "volumes = 'src:/app /app/cache src:/conf:ro tmpfs:/var/run/scratch /:ro'";
    let directory = write_host(
        "image_mounts",
        "fault = [{ kind = 'crash', when = '1s', lasts = '1s' }]",
        keys,
        script,
    );
    fs::create_dir_all(directory.join("src/.git")).unwrap();
    fs::write(directory.join("src/own"), "mine\n").unwrap();
    let lines = [
        "sees mine original /app: cache own /run/scratch: .",
        "sees changed original /app: cache own /run/scratch: .",
        "'/conf/x': Read-only",
        "'/x': Read-only",
        "cross-device link",
        "resource busy",
        "'.git': No such",
    ];
    assert_output(&directory, LOGS, 0, &lines);
    assert_eq!(fs::read_to_string(directory.join("src/own")).unwrap(), "mine\n");
}

#[test]
fn pid_1_ignores_a_signal_that_it_does_not_handle() {
    let top = "boot = '1s'\nfault = [{ kind = 'stop', when = '0s', lasts = '1ms' }]";
    let directory = write_host("image_pid_1", top, "stop_grace_period = '3s'", "echo starts");
    for (pid_1, restart_at) in [("on", 4.0), ("off", 1.0)] {
        let trace = assert_output(
            &directory,
            &format!("run s.toml --trace full --set pid_1={pid_1}"),
            0,
            &[],
        );
        assert_eq!(times_of(&trace, "prints: starts")[1].floor(), restart_at, "{trace}");
    }
}

#[test]
fn an_interpreter_is_looked_up_on_the_simulated_disk() {
    let image = test_image();
    let directory = write_cluster(
        "own_interpreter",
        "[cluster]\nnode = 'program'\nhosts = 1\n[cluster.config]\nfiles = 'root/libc:/libc root/bin/lookup:/data/lookup'\n\
        run = \"sh -c 'echo 10.9.9.9 extra >> /etc/hosts; ./lookup extra; sleep 99'\"",
    );
    symlink(image.join("root"), directory.join("root")).unwrap();
    assert_output(&directory, LOGS, 0, &["lookup found 10.9.9.9"]);
}

#[test]
fn a_container_gets_a_new_hosts_file_at_each_start() {
    let top = "fault = [{ kind = 'address_change', when = '1s', lasts = '1s' }]";
    let directory = write_host(
        "image_hosts_file",
        top,
        "",
        "echo 10.9.9.9 extra >> /etc/hosts; echo $(hostname -i) has $(grep -c extra /etc/hosts)",
    );
    assert_output(&directory, LOGS, 0, &["10.0.0.1 has 1", "10.2.0.1 has 1"]);
}

/// musl has its own loader and resolver, and busybox its own use of syscalls.
#[test]
#[ignore = "slow tier: needs busybox and musl"]
fn an_image_of_busybox_and_musl_runs() {
    let script = "echo pid $$ $(id -u) $(hostname -i); lookup c1; echo 10.9.9.9 extra >> /etc/hosts; lookup extra";
    let directory = write_host_in(busybox_image(), "image_musl", "", "", script);
    let lines = ["pid 1 0 10.0.0.1", "lookup found 10.1.0.1", "lookup found 10.9.9.9"];
    assert_output(&directory, LOGS, 0, &lines);
}

#[test]
fn a_study_notices_another_image_and_a_changed_bind_mount_but_not_its_own_output() {
    let directory = write_host("image_study", "", "volumes = '.:/src'", "ls /src; . /src/library");
    fs::write(directory.join("library"), "true").unwrap();
    let study = "study s.toml --seeds 0..1 --vary hosts=1,2 --measure acks --out results/one \
                 --report r.html";
    assert_output(&directory, study, 0, &[]);
    // The report is new in a listed directory.
    assert_output(&directory, study, 0, &["replaying", "reusing stored results for 1 of 2"]);
    assert_output(&directory, study, 0, &["reusing stored results for 2 of 2"]);
    fs::write(directory.join("library"), "true; true").unwrap();
    assert_output(&directory, study, 65, &["library changed"]);
    assert_output(&directory, &format!("{study} --fresh"), 0, &[]);

    rebuild_image(&directory);
    assert_output(&directory, study, 65, &["or an image changed"]);
}

/// Changes the configuration of `app.tar`, which is part of its id.
fn rebuild_image(directory: &Path) {
    let script = "mkdir new && cd new && tar xf ../app.tar && sed -i s/hello/howdy/ config.json \
                  && tar cf ../new.tar * && mv ../new.tar ../app.tar";
    let status = Command::new("sh").args(["-c", script]).current_dir(directory).status();
    assert!(status.unwrap().success());
}

#[test]
#[ignore = "slow tier"]
fn a_sweep_ends_when_its_next_worker_finds_another_image() {
    let directory = write_host("image_rebuilt", "", "", "true");
    let line = "sweep s.toml --seeds 0..1000 --jobs 1 --out out";
    let mut command = wavetank_command(&directory, &line.split(' ').collect::<Vec<_>>());
    std::thread::scope(|scope| {
        let sweep = scope.spawn(|| command.output().unwrap());
        let has_results =
            || directory.join("out/results.jsonl").metadata().is_ok_and(|it| it.len() > 0);
        while !sweep.is_finished() && !has_results() {
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
        rebuild_image(&directory);
        let output = sweep.join().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(6) && errors.contains("an image changed"), "{errors}");
    });
}
