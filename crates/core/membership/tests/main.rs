//! All integration tests of `membership`. They share one binary to save link and load time.

mod even_splits;
mod forced_quorum;
mod forced_survivors;
mod vote_hand_over;
