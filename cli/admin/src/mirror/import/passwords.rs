//! Reads the file of `--passwords`. No error quotes it, because a misplaced password could be anywhere in a line.

use std::collections::BTreeMap;

use tidemill_types::user::{MAX_USERS, Password, UserName};

/// Parses lines of `NAME=PASSWORD`, without the spaces around either part. Empty lines and comments are skipped.
pub(super) fn parse(text: &str) -> Result<BTreeMap<UserName, Password>, String> {
    let mut passwords = BTreeMap::new();
    for (index, line) in text.lines().map(str::trim).enumerate() {
        let invalid = |why: &str| format!("line {}: {why}", index + 1);
        if line.contains('\r') {
            return Err(invalid("expected lines that end with LF or CRLF"));
        }
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, password) = line.split_once('=').ok_or_else(|| invalid("expected NAME=PASSWORD"))?;
        let name = UserName::new(name.trim()).ok().filter(|name| !name.is_everyone());
        let name = name.ok_or_else(|| invalid("expected a name of letters, digits and . _ - @ before ="))?;
        let password = Password::new(password.trim()).map_err(|e| invalid(&e.to_string()))?;
        if passwords.insert(name, password).is_some() {
            return Err(invalid("an earlier line has the same name"));
        }
        if passwords.len() > MAX_USERS {
            return Err(invalid(&format!("expected at most {MAX_USERS} users")));
        }
    }
    Ok(passwords)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_the_rest_of_its_line() {
        let found = parse("# users\r\n\r\napp = a=b #c \r\n").unwrap();
        assert_eq!((found.len(), found["app"].expose()), (1, "a=b #c"));
    }

    #[test]
    fn an_error_names_the_line_and_no_password() {
        for line in ["b:hunter2", "b hunter2=", "a=hunter2", "*=hunter2", "b=", "#\rb=hunter2"] {
            let error = parse(&format!("a=x\n{line}")).unwrap_err();
            assert!(error.starts_with("line 2: ") && !error.contains("hunter2"), "{error}");
        }
    }
}
