//! Finds which policy a queue or an exchange can have before and after a change, without knowing its name.

use tidemill_types::policy::Policy;

/// What a regular expression says about the names that it matches.
struct Scope<'a> {
    pattern: &'a str,
    /// They all start with this.
    prefix: String,
    /// It matches every name with the prefix.
    is_open: bool,
    /// It matches only the prefix itself.
    is_exact: bool,
}

impl<'a> Scope<'a> {
    fn of(pattern: &'a str) -> Self {
        let mut prefix = String::new();
        let Some(mut rest) = pattern.strip_prefix('^').filter(|_| !pattern.contains('|')) else {
            return Self {
                pattern,
                prefix,
                is_open: ["", ".", ".*", ".+"].contains(&pattern),
                is_exact: false,
            };
        };
        loop {
            let (literal, length) = match rest.chars().next() {
                Some('\\') if rest.starts_with("\\.") => ('.', 2),
                Some(next) if next.is_ascii_alphanumeric() || "-_".contains(next) => (next, 1),
                _ => break,
            };
            // A quantifier can make the character optional.
            if rest[length..].starts_with(['*', '?', '{', '+']) {
                break;
            }
            prefix.push(literal);
            rest = &rest[length..];
        }
        Self { pattern, prefix, is_open: ["", ".*", ".*$"].contains(&rest), is_exact: rest == "$" }
    }

    /// Whether it is sure to match every name that `other` matches.
    fn includes(&self, other: &Self) -> bool {
        self.pattern == other.pattern || (self.is_open && other.prefix.starts_with(&self.prefix))
    }

    /// Whether a name may match both.
    fn overlaps(&self, other: &Self) -> bool {
        let continues = |short: &Self, long: &Self| !short.is_exact && long.prefix.starts_with(&short.prefix);
        self.prefix == other.prefix || continues(self, other) || continues(other, self)
    }
}

/// Every pair of an old and a new policy with different definitions that one name may have. `None` stands for no policy. Each list
/// starts with its strongest policy, because only the first that matches applies.
pub(super) fn between<'a>(old: &[&'a Policy], new: &[&'a Policy]) -> Vec<[Option<&'a Policy>; 2]> {
    let [old_scopes, new_scopes]: [Vec<Scope<'_>>; 2] =
        [old, new].map(|policies| policies.iter().map(|policy| Scope::of(&policy.pattern)).collect());
    let mut moves = Vec::new();
    for from in 0..=old.len() {
        for to in 0..=new.len() {
            let policies = [old.get(from).copied(), new.get(to).copied()];
            let [before, after] = policies.map(|policy| policy.map(|policy| &policy.definition));
            let scopes = [old_scopes.get(from), new_scopes.get(to)];
            if before == after || matches!(scopes, [Some(a), Some(b)] if !a.overlaps(b)) {
                continue;
            }
            let mut stronger = old_scopes[..from].iter().chain(&new_scopes[..to]);
            if !stronger.any(|stronger| scopes.iter().flatten().any(|scope| stronger.includes(scope))) {
                moves.push(policies);
            }
        }
    }
    moves
}
