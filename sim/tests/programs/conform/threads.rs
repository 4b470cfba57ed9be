//! Tests threads, locks, condition variables and clocks. The order in which threads run is
//! unspecified, so only sums and counts are printed. Durations are only compared with bounds.
//!
//! Not tested: operations that need root.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Barrier, Condvar, Mutex, RwLock, mpsc};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

pub fn exercise_threads() {
    let sum = Arc::new(Mutex::new(0));
    let barrier = Arc::new(Barrier::new(4));
    let threads: Vec<_> = (0..4)
        .map(|n| {
            let sum = sum.clone();
            let barrier = barrier.clone();
            thread::spawn(move || {
                for _ in 0..1000 {
                    *sum.lock().unwrap() += n;
                }
                barrier.wait().is_leader()
            })
        })
        .collect();
    let leaders = threads.into_iter().filter_map(|t| t.join().unwrap().then_some(())).count();
    println!("four threads: sum {}, leaders {leaders}", sum.lock().unwrap());

    let pair = Arc::new((Mutex::new(false), Condvar::new()));
    let other = pair.clone();
    let waker = thread::spawn(move || {
        thread::sleep(Duration::from_millis(20));
        *other.0.lock().unwrap() = true;
        other.1.notify_one();
    });
    let waited = pair.1.wait_while(pair.0.lock().unwrap(), |ready| !*ready).map(|ready| *ready);
    println!("woken: {:?}", waited.unwrap());
    waker.join().unwrap();
    let timed_wait =
        pair.1.wait_timeout(pair.0.lock().unwrap(), Duration::from_millis(10)).unwrap();
    println!("the wait timed out: {}", timed_wait.1.timed_out());

    let shared = Arc::new(RwLock::new(vec![1]));
    let one = shared.read().unwrap();
    let two = shared.read().unwrap();
    println!("two readers: {} {}, a writer: {}", one.len(), two.len(), shared.try_write().is_err());
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || (0..3).for_each(|n| sender.send(n).unwrap()));
    println!("sent: {:?}", receiver.iter().collect::<Vec<i32>>());
    println!(
        "a panic stays in its thread: {}",
        thread::spawn(|| std::panic::resume_unwind(Box::new(1))).join().is_err()
    );

    let started_at = Instant::now();
    let wall_clock = SystemTime::now();
    thread::sleep(Duration::from_millis(30));
    let slept = started_at.elapsed();
    println!(
        "slept long enough: {}, and not too long: {}",
        slept >= Duration::from_millis(30),
        slept.as_secs() < 5
    );
    println!("the wall clock advances: {}", SystemTime::now() > wall_clock);
    thread::park_timeout(Duration::from_millis(5));
    println!("parked");
}

/// Makes one thread spin on a flag, which the main thread sets after a sleep.
pub fn exercise_spin_wait() {
    let done = Arc::new(AtomicBool::new(false));
    let flag = done.clone();
    let spinner = thread::spawn(move || while !flag.load(SeqCst) {});
    thread::sleep(Duration::from_millis(1));
    done.store(true, SeqCst);
    spinner.join().unwrap();
    println!("seen");
}
