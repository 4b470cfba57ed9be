//! Measures machines, chooses timeouts for them, and compares predictions with real runs.
