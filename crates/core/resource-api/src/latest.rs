//! A queue that keeps only the latest value for each key.
//!
//! Neither a slow reader nor a flapping resource may exhaust memory. If a resource changes thousands of times between
//! reads, only its current state and the number of changes matter. A superseded value leaves the queue and its
//! replacement goes to the back, so the queue stays in chronological order.

use std::collections::BTreeMap;

/// A FIFO queue in which a new value replaces the queued value with the same key `K`.
#[derive(Debug)]
pub struct CoalescingQueue<K, V> {
    next_position: u64,
    queue: BTreeMap<u64, (Option<K>, V)>,
    positions: BTreeMap<K, u64>,
}

impl<K, V> Default for CoalescingQueue<K, V> {
    fn default() -> Self {
        Self { next_position: 0, queue: BTreeMap::new(), positions: BTreeMap::new() }
    }
}

impl<K: Ord + Clone, V> CoalescingQueue<K, V> {
    /// Appends the result of `make`. A queued value with the same key is removed and passed to `make`.
    pub fn push(&mut self, key: K, make: impl FnOnce(Option<V>) -> V) {
        let previous = self
            .positions
            .insert(key.clone(), self.next_position)
            .and_then(|position| self.queue.remove(&position));
        self.append(Some(key), make(previous.map(|(_, value)| value)));
    }

    /// Appends a value that is never superseded.
    pub fn push_unkeyed(&mut self, value: V) {
        self.append(None, value);
    }

    fn append(&mut self, key: Option<K>, value: V) {
        self.queue.insert(self.next_position, (key, value));
        self.next_position += 1;
    }

    /// Removes and returns the oldest value.
    pub fn pop(&mut self) -> Option<V> {
        let (_, (key, value)) = self.queue.pop_first()?;
        if let Some(key) = key {
            self.positions.remove(&key);
        }
        Some(value)
    }

    /// The number of queued values.
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    /// Whether the queue is empty.
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latest_value_moves_to_back_and_unkeyed_values_stay() {
        let mut queue = CoalescingQueue::default();
        for number in 0..1000 {
            queue.push("a", |previous: Option<(u32, u32)>| {
                (number, previous.map_or(0, |(_, count)| count + 1))
            });
            if number == 0 {
                queue.push("b", |_| (7, 0));
                queue.push_unkeyed((8, 0));
                queue.push_unkeyed((8, 0));
            }
        }
        assert_eq!(queue.len(), 4);
        let all: Vec<_> = std::iter::from_fn(|| queue.pop()).collect();
        assert_eq!(all, [(7, 0), (8, 0), (8, 0), (999, 999)]);
        assert!(queue.is_empty());
        queue.push("a", |previous| previous.unwrap_or((1, 1)));
        assert_eq!(queue.pop(), Some((1, 1)), "a popped value is not superseded");
    }
}
