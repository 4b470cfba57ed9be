//! A violation quotes one line of a server that exits, so that line has to explain a panic.

pub fn print_on_one_line() {
    std::panic::set_hook(Box::new(|info| {
        eprintln!("panic: {}", info.to_string().replace('\n', " "));
    }));
}
