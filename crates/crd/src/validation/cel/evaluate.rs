//! Evaluates variables, macros, and the operators that need not evaluate all their operands.

use std::{collections::BTreeMap, rc::Rc};

use super::{Datum, Result, functions, parse::Expr};

/// The variables of an expression, with the innermost last.
pub(crate) struct Scope<'a> {
    variables: Vec<(&'a str, Datum)>,
}

impl<'a> Scope<'a> {
    /// A scope with `self` and `oldSelf`.
    pub(crate) fn new(new: Datum, old: Datum) -> Self {
        Self { variables: vec![("self", new), ("oldSelf", old)] }
    }

    /// The value of an expression.
    pub(crate) fn evaluate(&mut self, expr: &'a Expr) -> Result<Datum> {
        match expr {
            Expr::Literal(value) => Ok(value.clone()),
            Expr::Variable(name) => {
                let found = self.variables.iter().rfind(|(known, _)| *known == name.as_str());
                found.map(|(_, value)| value.clone()).ok_or_else(|| format!("no such variable: {name}"))
            }
            Expr::Field(object, name) => {
                self.evaluate(object)?.get(name).cloned().ok_or_else(|| format!("no such key: {name}"))
            }
            Expr::List(items) => Ok(Datum::List(self.each(items)?.into())),
            Expr::Map(entries) => {
                let mut map = BTreeMap::new();
                for (key, value) in entries {
                    map.insert(self.evaluate(key)?.as_text()?.to_owned(), self.evaluate(value)?);
                }
                Ok(Datum::Map(Rc::new(map)))
            }
            Expr::Call(name, arguments) => self.call(name, arguments),
        }
    }

    fn each(&mut self, exprs: &'a [Expr]) -> Result<Vec<Datum>> {
        exprs.iter().map(|expr| self.evaluate(expr)).collect()
    }

    fn call(&mut self, name: &str, arguments: &'a [Expr]) -> Result<Datum> {
        match (name, arguments) {
            ("has", [Expr::Field(object, name)]) => {
                Ok(Datum::Bool(self.evaluate(object)?.get(name).is_some()))
            }
            ("||" | "&&", _) => decide(name == "||", &mut arguments.iter().map(|expr| self.evaluate(expr))),
            ("?", [condition, then, otherwise]) => {
                let chosen = if self.evaluate(condition)?.as_bool()? { then } else { otherwise };
                self.evaluate(chosen)
            }
            ("all" | "exists", [range, Expr::Variable(variable), test]) => {
                let items = self.evaluate(range)?.items()?;
                decide(name == "exists", &mut items.iter().map(|item| self.with(variable, item, test)))
            }
            ("exists_one", [range, Expr::Variable(variable), test]) => {
                Ok(Datum::Bool(self.select(range, variable, Some(test), None)?.len() == 1))
            }
            ("filter", [range, Expr::Variable(variable), test]) => {
                self.select(range, variable, Some(test), None).map(Datum::List)
            }
            ("map", [range, Expr::Variable(variable), test @ .., result]) => {
                self.select(range, variable, test.first(), Some(result)).map(Datum::List)
            }
            _ => functions::call(name, &self.each(arguments)?),
        }
    }

    /// Evaluates `expr` with one more variable.
    fn with(&mut self, variable: &'a str, value: &Datum, expr: &'a Expr) -> Result<Datum> {
        self.variables.push((variable, value.clone()));
        let result = self.evaluate(expr);
        self.variables.pop();
        result
    }

    /// The items of `range` that pass `test`, each replaced by `result`.
    fn select(
        &mut self,
        range: &'a Expr,
        variable: &'a str,
        test: Option<&'a Expr>,
        result: Option<&'a Expr>,
    ) -> Result<Rc<[Datum]>> {
        let items = self.evaluate(range)?.items()?;
        let mut selected = Vec::new();
        for item in &*items {
            if test.map_or(Ok(true), |test| self.with(variable, item, test)?.as_bool())? {
                selected
                    .push(result.map_or_else(|| Ok(item.clone()), |expr| self.with(variable, item, expr))?);
            }
        }
        Ok(selected.into())
    }
}

/// The first operand that equals `decisive` decides, even after an error.
fn decide(decisive: bool, operands: &mut dyn Iterator<Item = Result<Datum>>) -> Result<Datum> {
    let mut result = Ok(Datum::Bool(!decisive));
    for operand in operands {
        match operand.and_then(|value| value.as_bool()) {
            Ok(value) if value == decisive => return Ok(Datum::Bool(decisive)),
            Ok(_) => {}
            Err(error) => result = Err(error),
        }
    }
    result
}
