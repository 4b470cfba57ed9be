//! The callback that delivers a request's outcome to its caller. Dropping a `Responder` calls it
//! with `Stopped`. So when a proposal or a read is lost (a snapshot covers it, the loop exits, a
//! task is cancelled, a mailbox is closed), the caller learns immediately that the outcome is
//! unknown instead of timing out.

use crate::ProposeError;

type ResponseCallback<T> = Box<dyn FnOnce(Result<T, ProposeError>) + Send>;

/// A caller's callback. It is called exactly once.
pub(crate) struct Responder<T>(Option<ResponseCallback<T>>);

impl<T> Responder<T> {
    pub(crate) fn new(
        callback: impl FnOnce(Result<T, ProposeError>) + Send + 'static,
    ) -> Responder<T> {
        Responder(Some(Box::new(callback)))
    }

    /// Calls the callback with `outcome`.
    pub(crate) fn respond(mut self, outcome: Result<T, ProposeError>) {
        if let Some(callback) = self.0.take() {
            callback(outcome);
        }
    }
}

impl<T> Drop for Responder<T> {
    fn drop(&mut self) {
        if let Some(callback) = self.0.take() {
            callback(Err(ProposeError::Stopped));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;

    #[test]
    fn callback_runs_exactly_once_even_if_dropped() {
        let (tx, rx) = channel();
        let other = tx.clone();
        Responder::new(move |o| tx.send(o).unwrap()).respond(Ok(7));
        drop(Responder::<u32>::new(move |o| other.send(o).unwrap()));
        let all: Vec<_> = rx.iter().collect();
        assert_eq!(all, [Ok(7), Err(ProposeError::Stopped)]);
    }
}
