//! The first failed delivery, and the line that caused it.

use tidemill_client::DeliveryError;

/// A batch fails as a whole, and the broker names the invalid record by its index in the batch.
pub(super) struct Failure {
    pub(super) error: DeliveryError,
    partition: u32,
    /// The record's name in the message, and how many records of the batch still come before it.
    invalid: Option<(String, u32)>,
}

impl Failure {
    pub(super) fn new(error: DeliveryError, partition: u32) -> Self {
        Self { invalid: invalid_record(&error.message), error, partition }
    }

    /// Takes each failed record in input order, including the first, and puts the invalid one's line into the message.
    pub(super) fn add(&mut self, partition: u32, line: u64) {
        match self.invalid.as_mut().filter(|_| partition == self.partition) {
            Some((name, 0)) => {
                self.error.message =
                    self.error.message.replacen(name.as_str(), &format!("line {line}: the "), 1).into();
                self.invalid = None;
            }
            Some((_, before)) => *before -= 1,
            None => {}
        }
    }
}

fn invalid_record(message: &str) -> Option<(String, u32)> {
    const START: &str = "batches[0].records[";
    let (field, _) = message.split_once(" does not match the schema")?;
    let (context, rest) = field.split_once(START)?;
    let index = rest.split_once("].")?.0.parse().ok()?;
    (!context.contains("an earlier batch")).then(|| (format!("{START}{index}]."), index))
}
