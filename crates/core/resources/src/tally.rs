//! A running sum of scalar resources by name, with exact addition and subtraction.

use std::collections::BTreeMap;

use crate::{Milli, Quantities};

/// The direction in which an amount changes a [`Tally`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sign {
    /// It is added.
    Plus,
    /// It is subtracted.
    Minus,
}

/// Scalar sums by name. Unlike [`Quantities`] it never saturates, so its value does not depend on the order of changes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tally(BTreeMap<String, i128>);

impl Tally {
    /// Adds or subtracts amounts.
    pub fn count<'a>(&mut self, sign: Sign, amounts: impl IntoIterator<Item = (&'a str, Milli)>) {
        for (name, amount) in amounts {
            let change = match sign {
                Sign::Plus => i128::from(amount.0),
                Sign::Minus => -i128::from(amount.0),
            };
            match self.0.get_mut(name) {
                Some(sum) if *sum + change == 0 => {
                    self.0.remove(name);
                }
                Some(sum) => *sum += change,
                None if change == 0 => {}
                None => {
                    self.0.insert(name.to_owned(), change);
                }
            }
        }
    }

    /// Whether all sums are zero.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The sums, saturated as [`Quantities::add`] does.
    #[must_use]
    pub fn quantities(&self) -> Quantities {
        let saturated = |sum: i128| Milli(i64::try_from(sum.max(0)).unwrap_or(i64::MAX));
        let sums = self.0.iter();
        sums.map(|(name, sum)| (name.clone(), saturated(*sum)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subtraction_is_exact_even_beyond_the_range_of_one_amount() {
        let huge = [("cpus", Milli(i64::MAX))];
        let one = [("cpus", Milli(1))];
        let mut tally = Tally::default();
        for amounts in [one, huge, huge] {
            tally.count(Sign::Plus, amounts);
        }
        assert_eq!(tally.quantities().get("cpus"), Milli(i64::MAX));
        tally.count(Sign::Minus, huge);
        tally.count(Sign::Minus, huge);
        assert_eq!(tally.quantities().get("cpus"), Milli(1));
        tally.count(Sign::Minus, one);
        assert_eq!(tally, Tally::default());
    }
}
