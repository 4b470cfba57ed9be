//! Tests spawning, waiting for and killing child processes, and pipes between processes. The
//! children are this program itself and a shell.
//!
//! Not tested: operations that need root.

use std::io::{Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::print_result;

/// The main function of a child process.
pub fn child_main(role: &str) {
    match role {
        "upper" => {
            let mut text = String::new();
            std::io::stdin().read_to_string(&mut text).unwrap();
            print!("{}", text.to_uppercase());
        }
        "three" => std::process::exit(3),
        "abort" => std::process::abort(),
        _ => std::thread::sleep(Duration::from_secs(1000)),
    }
}

fn child_command(role: &str) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.arg(role);
    command
}

pub fn exercise_processes() {
    let mut upper =
        child_command("upper").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    upper.stdin.take().unwrap().write_all(b"loud").unwrap();
    print_result(
        "pipe through a child",
        upper.wait_with_output().map(|out| String::from_utf8(out.stdout).unwrap()),
    );
    print_result("exit code", child_command("three").status().map(|status| status.code()));
    print_result(
        "termination signal",
        child_command("abort").stderr(Stdio::null()).status().map(|status| status.signal()),
    );
    let mut sleeper = child_command("long").spawn().unwrap();
    print_result("try_wait on a running child", sleeper.try_wait());
    print_result("kill the child", sleeper.kill());
    print_result("wait for the killed child", sleeper.wait().map(|status| status.signal()));
    print_result("no such program", Command::new("./none").status());
    let shell = Command::new("sh").args(["-c", "echo $((6 * 7)); exit 1"]).output();
    print_result(
        "a shell",
        shell.map(|out| (String::from_utf8(out.stdout).unwrap(), out.status.code())),
    );
    let pipe = Command::new("sh").args(["-c", "mkfifo p; echo in > p & cat p; rm p"]).output();
    print_result("a FIFO", pipe.map(|out| String::from_utf8(out.stdout).unwrap()));
    println!("the CPU count is available: {}", std::thread::available_parallelism().is_ok());
}
