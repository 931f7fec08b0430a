//! Quantifiers.

use super::{Checked, Needs, STEP, Translator};

impl Translator<'_> {
    /// Translates a quantifier, if one follows.
    pub(super) fn quantifier(&mut self) -> Checked<bool> {
        let before = self.rest;
        let Some(copies) = self.copies()? else { return Ok(false) };
        let text = &before[..before.len() - self.rest.len()];
        let start = self.repeatable.take().ok_or("a quantifier has nothing to repeat")?;
        self.out.terms = (self.out.terms - start.terms).saturating_mul(copies).saturating_add(start.terms);
        let modifier = ["?", "+"].into_iter().find(|modifier| self.eat(modifier)).unwrap_or_default();
        if modifier == "+" {
            self.need(Needs::OrderedBacktracking);
        }
        if self.target != Needs::Automaton {
            self.out.regex.insert_str(start.offset, &format!("(?:{STEP}"));
            self.push(")");
        }
        self.push(text);
        match self.target {
            Needs::Automaton => {}
            // Laziness does not change whether there is a match, and keeps the stack small on long texts.
            Needs::Backtracking => self.push("?"),
            Needs::OrderedBacktracking => self.push(modifier),
        }
        Ok(true)
    }

    /// Consumes a quantifier, and returns how many copies of the preceding term an automaton needs for it.
    fn copies(&mut self) -> Checked<Option<usize>> {
        let before = self.rest;
        let Some(range) = self.enclosed("{", |c| c.is_ascii_digit() || c == ',', "}") else {
            return Ok((self.eat("*") || self.eat("+") || self.eat("?")).then_some(1));
        };
        let (min, max) = range.split_once(',').unwrap_or((range, ""));
        if min.is_empty() || max.contains(',') {
            self.rest = before;
            return Ok(None);
        }
        let [min, max] =
            [min, if max.is_empty() { min } else { max }].map(|count| count.parse().unwrap_or(usize::MAX));
        if min > max {
            return Err("the numbers of a quantifier are out of order");
        }
        Ok(Some(max.max(1)))
    }
}
