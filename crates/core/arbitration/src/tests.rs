//! Runs arbiters on a simulated link: in directed cases, and under every schedule of a few faults.

mod cases;
mod link;
mod model;
mod wire;
