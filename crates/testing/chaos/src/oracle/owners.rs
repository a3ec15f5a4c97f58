//! Two owners: two nodes reply for the virtual IP, or two instances of the service reach the store in turns.

use std::time::Duration;

use super::Violation;
use crate::client::Instance;

/// `replies` lists the ARP requests that had several replies, with the numbers of the replying hosts.
pub(crate) fn check_address(replies: &[(Duration, Vec<u8>)]) -> Result<(), Violation> {
    let Some((_, hosts)) = replies.first() else { return Ok(()) };
    let hosts: Vec<_> = hosts.iter().map(|number| format!("n{number}")).collect();
    Err(Violation::TwoOwners(format!(
        "{} replied to one ARP request for the virtual IP",
        hosts.join(" and ")
    )))
}

/// `writers` is the order in which instances reached the store, without immediate repetitions.
///
/// A, B, A can be a group that moved and came back. In A, B, A, B each instance had an effect during the
/// lifetime of the other.
pub(crate) fn check_writers(writers: &[Instance]) -> Result<(), Violation> {
    for window in writers.windows(4) {
        if let [first, second, third, fourth] = window
            && first.node != second.node
            && (first, second) == (third, fourth)
        {
            return Err(Violation::TwoOwners(format!(
                "the instances {first} and {second} reached the store in turns"
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(writers: &str) -> Result<(), Violation> {
        check_writers(&writers.split(' ').map(|text| Instance::parse(text).unwrap()).collect::<Vec<_>>())
    }

    #[test]
    fn two_replies_to_one_request_are_a_violation() {
        assert_eq!(check_address(&[]), Ok(()));
        let violation = check_address(&[(Duration::ZERO, vec![1, 3])]).unwrap_err();
        assert!(violation.to_string().starts_with("two owners: n1 and n3"));
    }

    #[test]
    fn interleaved_instances_are_a_violation_and_moves_are_not() {
        assert_eq!(check("n1/a n2/b n1/c n2/d n2/e"), Ok(()));
        assert!(matches!(check("n3/z n1/a n2/b n1/a n2/b"), Err(Violation::TwoOwners(_))));
    }
}
