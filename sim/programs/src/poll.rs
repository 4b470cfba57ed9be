//! `poll` and `select`. Both share one loop that checks every listed fd and then waits for a
//! notification from any of them. Only their argument formats differ. Source: poll(2), select(2).
//!
//! Not modelled: the signal mask that `ppoll` and `pselect` set while they wait.

use std::sync::Arc;
use std::time::Duration;

use crate::bell::{Bell, any_until};
use crate::call::{Call, Fields, calls, int};
use crate::clock::timespec_if;
use crate::descriptor::LIMIT;
use crate::errno::{INVALID, Outcome};
use crate::signals::let_through;

calls! {
    SYS_poll => poll,
    SYS_ppoll => ppoll,
    SYS_select => select,
    SYS_pselect6 => pselect,
}

/// One line of `poll`: descriptor, what is asked for, and what was found.
struct Line {
    number: i32,
    events: u32,
    found: u32,
}

/// Looks until something is found or `within` has passed. A missing descriptor counts as found.
async fn look(
    call: &Call,
    lines: &mut [Line],
    within: Option<Duration>,
    mask: u64,
) -> Outcome<usize> {
    let clock = call.machine.host.clock();
    let until = within.map(|within| clock.now() + within);
    let always = (libc::POLLERR | libc::POLLHUP) as u32;
    loop {
        let_through(call, mask)?;
        let table = call.process().table();
        let mut bells = Vec::<Arc<Bell>>::new();
        if mask != 0 {
            bells.push(call.process().bell.clone());
        }
        for line in lines.iter_mut().filter(|line| line.number >= 0) {
            match table.get(line.number) {
                Ok(open) => {
                    line.found = open.ready() & (line.events | always);
                    bells.push(open.bell());
                }
                Err(_) => line.found = libc::POLLNVAL as u32,
            }
        }
        let count = lines.iter().filter(|line| line.found != 0).count();
        if within.is_some_and(|within| within.is_zero()) {
            call.looked(count > 0).await;
        }
        if count > 0 || !any_until(&clock, bells, until).await {
            return Ok(count);
        }
    }
}

async fn poll(call: Call) -> Outcome {
    let within = u64::try_from(call.int(2)).ok().map(Duration::from_millis);
    lines(&call, within, 0).await
}

async fn ppoll(call: Call) -> Outcome {
    lines(&call, timespec_if(&call, call.args[2])?, call.args[3]).await
}

async fn lines(call: &Call, within: Option<Duration>, mask: u64) -> Outcome {
    if call.args[1] > LIMIT as u64 {
        return Err(INVALID);
    }
    let mut bytes = call.read(call.args[0], call.args[1] * 8)?;
    let read = |line: &[u8]| Line {
        number: int(&line[..4]) as i32,
        events: u32::from(u16::from_le_bytes([line[4], line[5]])),
        found: 0,
    };
    let mut lines: Vec<Line> = bytes.chunks_exact(8).map(read).collect();
    let count = look(call, &mut lines, within, mask).await?;
    for (line, out) in lines.iter().zip(bytes.chunks_exact_mut(8)) {
        out[6..].copy_from_slice(&(line.found as u16).to_le_bytes());
    }
    call.write(call.args[0], &bytes)?;
    Ok(count as i64)
}

async fn select(call: Call) -> Outcome {
    let within = match call.args[4] {
        0 => None,
        at => {
            // Here alone microseconds may be more than a second, or less than none.
            let [seconds, micros] = call.numbers(at)?.map(|number| i128::from(number as i64));
            let micros = u64::try_from(seconds * 1_000_000 + micros).map_err(|_| INVALID)?;
            Some(Duration::from_micros(micros))
        }
    };
    let clock = call.machine.host.clock();
    let until = within.map(|within| clock.now() + within);
    let found = sets(&call, within, 0).await?;
    if let Some(until) = until {
        let left = until.since(clock.now());
        let rest = Fields::default().long(left.as_secs()).long(left.subsec_micros());
        call.write(call.args[4], &rest.0)?;
    }
    Ok(found)
}

async fn pselect(call: Call) -> Outcome {
    let within = timespec_if(&call, call.args[4])?;
    // The mask's address stands behind another one.
    let mask = if call.args[5] == 0 { 0 } else { call.long(call.args[5])? };
    sets(&call, within, mask).await
}

/// What each of the three sets asks for, and what counts as that.
const SETS: [(u32, u32); 3] = [
    (libc::POLLIN as u32, (libc::POLLIN | libc::POLLHUP | libc::POLLERR) as u32),
    (libc::POLLOUT as u32, (libc::POLLOUT | libc::POLLERR) as u32),
    (libc::POLLPRI as u32, libc::POLLPRI as u32),
];

async fn sets(call: &Call, within: Option<Duration>, mask: u64) -> Outcome {
    let count =
        usize::try_from(call.int(0)).ok().filter(|n| *n <= LIMIT as usize).ok_or(INVALID)?;
    let len = count.div_ceil(64) * 8;
    let mut sets = Vec::new();
    for at in &call.args[1..4] {
        sets.push(if *at == 0 { Vec::new() } else { call.read(*at, len as u64)? });
    }
    let mut lines = Vec::new();
    for number in 0..count {
        let is_in =
            |set: &Vec<u8>| set.get(number / 8).is_some_and(|byte| byte >> (number % 8) & 1 == 1);
        let asked = sets.iter().zip(SETS).filter(|(set, _)| is_in(set));
        let events = asked.fold(0, |all, (_, (events, _))| all | events);
        if events != 0 {
            lines.push(Line { number: number as i32, events, found: 0 });
        }
    }
    look(call, &mut lines, within, mask).await?;
    if lines.iter().any(|line| line.found == libc::POLLNVAL as u32) {
        return Err(crate::errno::Errno(libc::EBADF));
    }
    let mut found = 0;
    for ((set, (events, counts)), at) in sets.iter_mut().zip(SETS).zip(&call.args[1..4]) {
        if *at == 0 {
            continue;
        }
        set.fill(0);
        for line in
            lines.iter().filter(|line| line.events & events != 0 && line.found & counts != 0)
        {
            set[line.number as usize / 8] |= 1 << (line.number % 8);
            found += 1;
        }
        call.write(*at, set)?;
    }
    Ok(found)
}
