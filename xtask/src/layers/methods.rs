//! Limits the number of methods of a type in the broker's core, so that no part grows into the owner of everything.

use std::collections::BTreeMap;

use super::imports::tokens;

const MAX_METHODS: usize = 100;

/// Describes each type that has too many functions in its `impl` blocks. Types with the same name count as one.
pub(super) fn violations<'a>(sources: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut counts = BTreeMap::new();
    for source in sources {
        count(source, &mut counts);
    }
    let describe = |(name, count): (&str, usize)| {
        format!(
            "`{name}` in the broker's core has {count} methods, and may have {MAX_METHODS}: split it into parts"
        )
    };
    counts.into_iter().filter(|(_, count)| *count > MAX_METHODS).map(describe).collect()
}

fn count<'a>(source: &'a str, counts: &mut BTreeMap<&'a str, usize>) {
    let tokens = tokens(source);
    // For each open brace, the type whose `impl` block it begins.
    let (mut braces, mut next) = (Vec::new(), None);
    for (at, token) in tokens.iter().enumerate() {
        match *token {
            // Anywhere else, `impl` is the type of an argument or a result.
            "impl" if at == 0 || matches!(tokens[at - 1], "{" | "}" | ";" | "]") => {
                next = implemented_type(&tokens[at..]);
            }
            "{" => braces.push(next.take()),
            "}" => braces.truncate(braces.len().saturating_sub(1)),
            "fn" if tokens.get(at + 1) != Some(&"(") => {
                if let Some(Some(name)) = braces.last() {
                    *counts.entry(*name).or_default() += 1;
                }
            }
            _ => {}
        }
    }
}

/// The last word outside angle brackets in the head of the `impl` block that `tokens` begins with.
fn implemented_type<'a>(tokens: &[&'a str]) -> Option<&'a str> {
    let (mut name, mut open) = (None, 0);
    for pair in tokens.windows(2).take_while(|pair| !matches!(pair[1], "{" | "where")) {
        match pair[1] {
            "<" => open += 1,
            ">" if pair[0] != "-" => open -= 1,
            word if open == 0 && word.starts_with(char::is_alphabetic) => name = Some(word),
            _ => {}
        }
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_functions_of_an_impl_block_count() {
        let source = "
            impl<F: Fn() -> u8> A<F> where F: Send { fn a(f: fn(u8)) -> impl Sized { fn inner() {} } fn b() {} }
            #[cfg(test)] impl From<B> for m::A<u8> { fn from() {} }
            fn free(x: impl Sized) { fn inner() {} }
            trait T { fn t(); }
        ";
        let mut counts = BTreeMap::new();
        count(source, &mut counts);
        assert_eq!(counts, BTreeMap::from([("A", 3)]));
    }

    #[test]
    fn the_methods_in_all_files_add_up() {
        let full = format!("impl A {{ {} }}", "fn f() {} ".repeat(MAX_METHODS));
        assert_eq!(violations([full.as_str(), "impl B { fn f() {} }"].into_iter()), Vec::<String>::new());
        let found = violations([full.as_str(), "impl A { fn g() {} }"].into_iter());
        assert!(found.len() == 1 && found[0].contains("`A` in the broker's core has 101"), "{found:?}");
    }
}
