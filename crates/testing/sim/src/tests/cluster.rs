//! Everything real in a bad world: planner, executor, runners, leases, membership and the whole database
//! (openraft, the machine, redb), on nodes whose daemons freeze and die, whose machines stall and lose power,
//! whose clocks drift and jump, whose disks are slow, fail and fill up, on a network that loses, delays and is
//! cut in every way, with resources that fail, hang, crash and cannot be stopped.
//!
//! Everything follows from a seed. The code under test is the real one. Around it, imitated as small as they
//! can be and still go wrong like the real ones: two networks (`net`), disks (`crate::disk`), the kernel's gates,
//! watchdogs and the monitors (`machine`, `watchdog`, `monitor`), and the daemon's I/O (`shell` and `leading` drive the
//! state machines of `execution`; `database` opens and closes the engine as the daemon does). A node's tasks run in a
//! [`crate::runtime::Process`], which can stand still or die between any two steps. `faults` is everything that
//! is done to them. The `oracle` stands outside.
//!
//! In a quarter of the worlds the gates are of nftables (`timeouts`). In an eighth, the file sets no option, and nodes
//! report gates, watchdogs and shared storage that differ (`equipment`). `writers` judges which nodes write to that
//! storage, and `losses` how long a group is away after the loss of its node. `link_faults` checks liveness and alarms
//! under lasting faults of one direction or one protocol. `forecast` compares the forecast with what then happens.
//! `fencing` gives the nodes fence devices, and a group that only a fence frees.
//!
//! `cases` runs thousands of seeds. `broken` puts known bugs back in, one at a time, and asks how many seeds
//! the oracle needs to see each.
//!
//! What it does not have: joining and leaving members, clones with primaries, more than
//! one failure of the guards at once (a monitor dies only while nothing else keeps its successor away).

mod broken;
mod cases;
mod clock;
mod database;
mod equipment;
mod faults;
mod fencing;
mod forecast;
mod leading;
mod link_faults;
mod losses;
mod machine;
mod monitor;
mod net;
mod oracle;
mod shell;
mod specification;
mod timeouts;
mod watchdog;
mod world;
mod writers;
