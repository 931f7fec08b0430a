//! Parses an expression.

use super::{Datum, Result};

/// A parsed expression.
#[derive(Debug)]
pub(crate) enum Expr {
    Literal(Datum),
    Variable(String),
    Field(Box<Expr>, String),
    List(Vec<Expr>),
    Map(Vec<(Expr, Expr)>),
    /// An operator, a function or a macro. The receiver of a method is its first argument.
    Call(String, Vec<Expr>),
}

/// Binary operators, from the lowest precedence to the highest. One that starts with another comes before it.
const OPERATORS: [&[&str]; 5] =
    [&["||"], &["&&"], &["==", "!=", "<=", ">=", "<", ">", "in "], &["+", "-"], &["*"]];

/// Parses the whole text.
pub(crate) fn parse(text: &str) -> Result<Expr> {
    let mut parser = Parser { rest: text };
    let expr = parser.expression()?;
    if parser.rest.trim().is_empty() { Ok(expr) } else { Err(parser.expected("the end")) }
}

fn call(name: &str, arguments: Vec<Expr>) -> Expr {
    Expr::Call(name.to_owned(), arguments)
}

struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn expected(&self, what: &str) -> String {
        format!("expected {what} at {:?}", self.rest)
    }

    /// Consumes the token if it comes next.
    fn accept(&mut self, token: &str) -> bool {
        let rest = self.rest.trim_start();
        self.rest = rest.strip_prefix(token).unwrap_or(rest);
        self.rest.len() < rest.len()
    }

    fn require(&mut self, token: &str) -> Result<()> {
        if self.accept(token) { Ok(()) } else { Err(self.expected(token)) }
    }

    fn take_while(&mut self, is_part: fn(char) -> bool) -> &'a str {
        let end = self.rest.find(|c| !is_part(c)).unwrap_or(self.rest.len());
        let (taken, rest) = self.rest.split_at(end);
        self.rest = rest;
        taken
    }

    fn name(&mut self) -> Result<&'a str> {
        let name = self.take_while(|c| c.is_ascii_alphanumeric() || c == '_');
        if name.is_empty() { Err(self.expected("a name")) } else { Ok(name) }
    }

    fn expression(&mut self) -> Result<Expr> {
        let condition = self.binary(0)?;
        if !self.accept("?") {
            return Ok(condition);
        }
        let then = self.binary(0)?;
        self.require(":")?;
        Ok(call("?", vec![condition, then, self.expression()?]))
    }

    fn binary(&mut self, level: usize) -> Result<Expr> {
        let Some(operators) = OPERATORS.get(level) else { return self.unary() };
        let mut left = self.binary(level + 1)?;
        while let Some(operator) = operators.iter().find(|operator| self.accept(operator)) {
            left = call(operator.trim_end(), vec![left, self.binary(level + 1)?]);
        }
        Ok(left)
    }

    fn unary(&mut self) -> Result<Expr> {
        if let Some(operator) = ["!", "-"].into_iter().find(|operator| self.accept(operator)) {
            return Ok(call(operator, vec![self.unary()?]));
        }
        let mut expr = self.primary()?;
        loop {
            if self.accept("[") {
                expr = call("[]", vec![expr, self.expression()?]);
                self.require("]")?;
            } else if self.accept(".") {
                let name = self.name()?;
                expr = if self.accept("(") {
                    call(name, self.list(vec![expr], ")")?)
                } else {
                    Expr::Field(Box::new(expr), name.replace("__dash__", "-"))
                };
            } else {
                return Ok(expr);
            }
        }
    }

    /// Appends comma-separated expressions to `items`.
    fn list(&mut self, mut items: Vec<Expr>, end: &str) -> Result<Vec<Expr>> {
        while !self.accept(end) {
            items.push(self.expression()?);
            self.accept(",");
        }
        Ok(items)
    }

    fn primary(&mut self) -> Result<Expr> {
        if self.accept("(") {
            let inner = self.expression()?;
            self.require(")")?;
            return Ok(inner);
        }
        if self.accept("[") {
            return self.list(Vec::new(), "]").map(Expr::List);
        }
        if self.accept("{") {
            return self.map();
        }
        if self.accept("r'") {
            return self.string(true);
        }
        if self.accept("'") {
            return self.string(false);
        }
        if self.rest.starts_with(|c: char| c.is_ascii_digit()) {
            let text = self.take_while(|c| c.is_ascii_digit() || c == '.' || c == 'e');
            let number = text.parse().map(Datum::Int).or_else(|_| text.parse().map(Datum::Double));
            return number.map(Expr::Literal).map_err(|_| self.expected("a number"));
        }
        Ok(match self.name()? {
            word @ ("true" | "false") => Expr::Literal(Datum::Bool(word == "true")),
            name if self.accept("(") => call(name, self.list(Vec::new(), ")")?),
            name => Expr::Variable(name.to_owned()),
        })
    }

    fn map(&mut self) -> Result<Expr> {
        let mut entries = Vec::new();
        while !self.accept("}") {
            let key = self.expression()?;
            self.require(":")?;
            entries.push((key, self.expression()?));
            self.accept(",");
        }
        Ok(Expr::Map(entries))
    }

    /// Escapes are not supported, so a string with a backslash must be raw.
    fn string(&mut self, is_raw: bool) -> Result<Expr> {
        let text = self.take_while(|c| c != '\'');
        if !is_raw && text.contains('\\') {
            return Err(self.expected("a raw string"));
        }
        self.require("'")?;
        Ok(Expr::Literal(Datum::text(text)))
    }
}
