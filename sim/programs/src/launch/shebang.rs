//! The `#!` line of a script. Source: execve(2), "Interpreter scripts".

pub struct Shebang {
    pub interpreter: String,
    /// The rest of the line, which is one argument even if it contains spaces.
    pub argument: Option<String>,
}

impl Shebang {
    /// Parses the start of a file. Returns `None` unless it names an interpreter.
    pub fn parse(start: &[u8]) -> Option<Shebang> {
        let line = start.strip_prefix(b"#!")?.split(|byte| *byte == b'\n').next()?;
        let line = String::from_utf8_lossy(line);
        let blanks = [' ', '\t'];
        let line = Some(line.trim_matches(blanks)).filter(|line| !line.is_empty())?;
        let (interpreter, argument) = line.split_once(blanks).unwrap_or((line, ""));
        let argument =
            Some(argument.trim_matches(blanks).to_string()).filter(|text| !text.is_empty());
        Some(Shebang { interpreter: interpreter.to_string(), argument })
    }

    /// The program that runs the script: the interpreter, or the command that `env` looks up.
    pub fn command(&self) -> &str {
        let words = self.argument.iter().flat_map(|argument| argument.split_whitespace());
        let mut commands = words.filter(|word| !word.starts_with('-') && !word.contains('='));
        commands.next().filter(|_| self.interpreter.ends_with("/env")).unwrap_or(&self.interpreter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_is_split_as_the_kernel_splits_it() {
        let shebang = Shebang::parse(b"#! /usr/bin/env -S A=1 node --x \nrest").unwrap();
        assert_eq!(shebang.interpreter, "/usr/bin/env");
        assert_eq!(shebang.argument.as_deref(), Some("-S A=1 node --x"));
        assert_eq!(shebang.command(), "node");
        assert_eq!(Shebang::parse(b"#!/bin/sh -e").unwrap().command(), "/bin/sh");
        assert!(Shebang::parse(b"#! \n/bin/sh").is_none());
    }
}
