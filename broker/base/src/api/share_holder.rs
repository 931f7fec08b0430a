//! The attempt of a lease has 32 bits for the member, 12 for its session and 20 for the request.
//!
//! If two members share their bits, one could settle a record after its lease has passed to the other. If two sessions of a
//! member do, the end of one releases the records of both. Neither loses a record that was not delivered.

use std::ops::RangeInclusive;

use crate::api::ShareHolder;

const REQUEST_BITS: u32 = 20;
const SESSION_BITS: u32 = 12;

fn low(value: u32, bits: u32) -> u64 {
    u64::from(value) & ((1 << bits) - 1)
}

impl ShareHolder {
    /// The attempt of the leases that this request takes.
    pub fn attempt(self, request: u32) -> u64 {
        u64::from(self.member) << (SESSION_BITS + REQUEST_BITS)
            | low(self.session, SESSION_BITS) << REQUEST_BITS
            | low(request, REQUEST_BITS)
    }

    /// The attempts of all requests of this session.
    pub fn attempts_of_session(self) -> RangeInclusive<u64> {
        self.attempt(0)..=self.attempt(u32::MAX)
    }

    /// The attempts of all sessions of this member.
    pub fn attempts_of_member(self) -> RangeInclusive<u64> {
        Self { session: 0, ..self }.attempt(0)..=Self { session: u32::MAX, ..self }.attempt(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attempt_belongs_to_one_member_and_one_session() {
        let holder = |member, session| ShareHolder { member, session };
        for request in [0, 7, u32::MAX] {
            let attempt = holder(5, u32::MAX).attempt(request);
            assert!(holder(5, u32::MAX).attempts_of_session().contains(&attempt));
            assert!(!holder(5, 0).attempts_of_session().contains(&attempt));
            assert!(holder(5, 0).attempts_of_member().contains(&attempt));
            assert!([4, 6].iter().all(|other| !holder(*other, 0).attempts_of_member().contains(&attempt)));
        }
    }
}
