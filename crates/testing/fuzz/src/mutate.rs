//! Generates inputs by applying mutations that commonly break decoders to a seed.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::ops::Range;

/// The maximum input length in bytes: four times the size limit of an unauthenticated join request, and short
/// enough for thousands of inputs per second.
const LENGTH_MAX: usize = 256 << 10;

/// Boundary values for integer arithmetic.
const BOUNDARY_VALUES: [u64; 14] = [
    0,
    1,
    0x7f,
    0x80,
    0xff,
    0x7fff,
    0xffff,
    0x7fff_ffff,
    0x8000_0000,
    0xffff_ffff,
    i64::MAX as u64,
    1 << 63,
    u64::MAX - 1,
    u64::MAX,
];

/// Tokens that have a special meaning in some format.
const SPECIAL_TOKENS: [&str; 16] = [
    "\0", "\r\n", "\n\n", "\"", "\\u0000", "\\ud800", "{", "[[", "]", "null", "-1", "1e999", "é", "\u{feff}",
    "\u{202e}", "../",
];

/// Generates input `number`. The first inputs are the unmodified seeds; later ones are mutations.
pub(crate) fn generate_input(number: u64, seeds: &[Vec<u8>], words: &[&str]) -> Vec<u8> {
    if let Some(seed) = usize::try_from(number).ok().and_then(|at| seeds.get(at)) {
        return seed.clone();
    }
    let mut rng = SmallRng::seed_from_u64(number);
    let mut bytes = choose(&mut rng, seeds).cloned().unwrap_or_default();
    if rng.random_range(0..50) == 0 {
        bytes = (0..rng.random_range(0..512)).map(|_| rng.random()).collect();
    }
    // Usually one or two mutations: after many, a decoder would reject the input at once.
    for _ in 0..=rng.random_range(0..3) * rng.random_range(0..3) {
        mutate_once(&mut rng, &mut bytes, seeds, words);
        bytes.truncate(LENGTH_MAX);
    }
    bytes
}

fn mutate_once(rng: &mut SmallRng, bytes: &mut Vec<u8>, seeds: &[Vec<u8>], words: &[&str]) {
    let at = rng.random_range(0..=bytes.len());
    match rng.random_range(0..12) {
        0 => flip(bytes, at, 1 << rng.random_range(0..8)),
        1 => flip(bytes, at, rng.random_range(1..=255)),
        2 => bytes.truncate(at),
        3 => drop(bytes.drain(random_range(rng, bytes.len()))),
        4 => {
            let copy = bytes[random_range(rng, bytes.len())].to_vec();
            insert(bytes, at, &copy);
        }
        5 => {
            let copy = bytes[random_range(rng, bytes.len())].to_vec();
            let times = 1 << rng.random_range(0..11);
            insert(bytes, at, &copy.repeat(times.min(LENGTH_MAX / copy.len().max(1))));
        }
        6 => splice(rng, bytes, at, seeds),
        7 => insert(bytes, at, choose(rng, &SPECIAL_TOKENS).map_or(b"", |word| word.as_bytes())),
        8 | 9 => insert(bytes, at, choose(rng, words).map_or(b"", |word| word.as_bytes())),
        10 => overwrite_binary_number(rng, bytes, at),
        _ => replace_decimal_number(rng, bytes, at),
    }
}

fn choose<'a, T>(rng: &mut SmallRng, choices: &'a [T]) -> Option<&'a T> {
    if choices.is_empty() { None } else { choices.get(rng.random_range(0..choices.len())) }
}

/// A random subrange of `0..len`, usually a short one.
fn random_range(rng: &mut SmallRng, len: usize) -> Range<usize> {
    let from = rng.random_range(0..=len);
    let max_len = if rng.random_range(0..4) == 0 { len } else { 16 };
    from..from + rng.random_range(0..=max_len.min(len - from))
}

fn flip(bytes: &mut [u8], at: usize, mask: u8) {
    if let Some(byte) = bytes.get_mut(at) {
        *byte ^= mask;
    }
}

fn insert(bytes: &mut Vec<u8>, at: usize, inserted: &[u8]) {
    drop(bytes.splice(at..at, inserted.iter().copied()));
}

/// Replaces everything from `at` with a random suffix of another seed.
fn splice(rng: &mut SmallRng, bytes: &mut Vec<u8>, at: usize, seeds: &[Vec<u8>]) {
    if let Some(other) = choose(rng, seeds) {
        bytes.truncate(at);
        bytes.extend_from_slice(&other[rng.random_range(0..=other.len())..]);
    }
}

fn overwrite_binary_number(rng: &mut SmallRng, bytes: &mut [u8], at: usize) {
    let number = choose(rng, &BOUNDARY_VALUES).copied().unwrap_or_default();
    let width = 1 << rng.random_range(0..4);
    let big = number.to_be_bytes();
    let little = number.to_le_bytes();
    let written = if rng.random() { &big[8 - width..] } else { &little[..width] };
    for (byte, new) in bytes[at..].iter_mut().zip(written) {
        *byte = *new;
    }
}

/// Replaces the first decimal number at or after `at`, if any, with a boundary value.
fn replace_decimal_number(rng: &mut SmallRng, bytes: &mut Vec<u8>, at: usize) {
    let Some(from) = bytes[at..].iter().position(u8::is_ascii_digit).map(|skipped| at + skipped) else {
        return;
    };
    let digits = bytes[from..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    let number = choose(rng, &BOUNDARY_VALUES).copied().unwrap_or_default();
    drop(bytes.splice(from..from + digits, number.to_string().into_bytes()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inputs_are_deterministic_and_start_with_seeds() {
        let seeds = [b"one = 1".to_vec(), b"two".to_vec()];
        assert_eq!(generate_input(1, &seeds, &[]), b"two");
        for number in 0..2_000 {
            let bytes = generate_input(number, &seeds, &["word"]);
            assert_eq!(bytes, generate_input(number, &seeds, &["word"]));
            assert!(bytes.len() <= LENGTH_MAX);
        }
    }

    #[test]
    fn empty_corpus_does_not_panic() {
        for number in 0..500 {
            generate_input(number, &[], &[]);
        }
    }
}
