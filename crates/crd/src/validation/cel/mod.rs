//! Evaluates the definitions' CEL rules without an API server, so that each rule is written once.
//!
//! It covers only the syntax and the functions that those rules use. It never runs an expression from a user.

mod evaluate;
mod functions;
mod parse;
mod value;

pub(super) use self::{
    evaluate::Scope,
    functions::regex,
    parse::{Expr, parse},
    value::Datum,
};

/// The error is a description for whoever wrote the rule.
type Result<T> = std::result::Result<T, String>;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn evaluate(text: &str) -> Result<Datum> {
        let own =
            Datum::from(&json!({"size": "2Gi", "max-age": "7D", "ports": [80, 443], "map": {"a": "1"}}));
        Scope::new(own, Datum::Null).evaluate(&parse(text)?)
    }

    #[test]
    fn expressions_follow_the_language() {
        for text in [
            "1 + 2 * 3 == 7 && -1 < 0 && 1.5e3 == 1500.0 && !(2 <= 1)",
            "(true ? 'a' : 'b') + 'c' == 'ac'",
            "has(self.max__dash__age) && !has(self.other) && self.map['a'] == '1' && 'a' in self.map",
            "self.ports.all(p, p > 0) && self.ports.exists_one(p, p == 80) && !self.ports.exists(p, p == 1)",
            "self.ports.filter(p, p > 80) == [443] && self.ports.map(p, p > 80, double(p)).sum() == 443.0",
            "quantity(self.size).compareTo(quantity('2G')) > 0 && !isQuantity('2 G')",
            r"'1h30m'.findAll('[0-9]+') == ['1', '30'] && 'a b'.matches(r'\s') && 'a'.find('b') == ''",
            "size('é') == 1 && size(bytes('é')) == 2 && 'abc'.substring(0, 2) == 'ab'",
            "isCIDR('10.0.0.0/8') && isCIDR('fd00::/64') && !isCIDR('10.0.0.0/33') && !isCIDR('10.0.0.1')",
            "'%s is %d'.format(['a', {'a': 1}['a']]) == 'a is 1' && !oldSelf.hasValue()",
            // An error on either side does not matter if the other side decides.
            "(self.other || true) && !(false && self.other)",
        ] {
            assert_eq!(evaluate(text), Ok(Datum::Bool(true)), "{text}");
        }
    }

    #[test]
    fn mistakes_are_errors() {
        for text in ["self.other", "self.ports[2]", "1 + 1.0", "self.size.unknown()", "1 +", "'a", "1 2"] {
            assert!(evaluate(text).is_err(), "{text}");
        }
    }
}
