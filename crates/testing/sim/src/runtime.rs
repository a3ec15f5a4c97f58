//! The async runtime of the simulation: a deterministic executor, with machine stalls and with processes that can be
//! frozen or killed.
//!
//! A stall (`stall_all_machines`) affects all machines. Every action of a simulated node, including message delivery,
//! is triggered by a timer, so a stall is implemented by deferring timers. Timers that were due during the stall fire
//! after it, in random order.
//!
//! A freeze or kill affects one [`Process`]. A task belongs to a process if it is spawned by another task of that
//! process, or inside [`Process::enter`]. The tasks of a frozen process are not polled until it resumes. The tasks of a
//! killed process are dropped at their current await point, as with `kill -9`.

mod executor;
mod time;
mod watch;

pub use time::SimInstant;

use executor::{Executor, TASK_PANICS};
use futures::channel::oneshot;
use futures::{FutureExt, TryFutureExt};
use openraft::OptionalSend;
use openraft::async_runtime::{AsyncRuntime, Instant};
use openraft_rt_tokio::{TokioMpsc, TokioMutex, TokioOneshot};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;
use time::{Elapsed, Sleep, Timeout};

/// The maximum delay in microseconds between the end of a stall and a deferred timer. Machines and their tasks do not
/// all resume at the same instant.
const RESUME_JITTER_MICROS: u64 = 20_000;

thread_local! {
    /// The scheduled stalls, as time ranges since the start of this thread's simulation.
    static STALLS: RefCell<Vec<Range<Duration>>> = const { RefCell::new(Vec::new()) };
}

/// Returns the number of tasks that have panicked in this thread's latest simulation. The executor catches panics, so a
/// failed assertion in the product or in openraft would otherwise go unnoticed.
pub fn task_panics() -> u32 {
    TASK_PANICS.get()
}

/// Clears this thread's stalls and processes. Must be called before each simulation.
pub fn reset() {
    STALLS.with_borrow_mut(Vec::clear);
    ALIVE.with_borrow_mut(BTreeMap::clear);
    POLLED.set(None);
    TASK_PANICS.set(0);
}

/// Schedules a stall of all machines. Timers that are already set are not deferred, so the stall must start after they
/// have fired.
pub(crate) fn stall_all_machines(from: Duration, until: Duration) {
    STALLS.with_borrow_mut(|stalls| stalls.push(from..until));
}

fn defer_past_stalls(mut deadline: SimInstant) -> SimInstant {
    let stall_at =
        |at: Duration| STALLS.with_borrow(|stalls| stalls.iter().find(|stall| stall.contains(&at)).cloned());
    while let Some(stall) = stall_at(deadline.elapsed_since_start()) {
        let late = Duration::from_micros(FaultRuntime::thread_rng().random_range(0..RESUME_JITTER_MICROS));
        deadline += stall.end - deadline.elapsed_since_start() + late;
    }
    deadline
}

thread_local! {
    /// For each machine: the incarnation of its process, and the time until which that process is frozen.
    static ALIVE: RefCell<BTreeMap<u64, (u64, Duration)>> = const { RefCell::new(BTreeMap::new()) };
    /// The process whose task is being polled.
    static POLLED: Cell<Option<Process>> = const { Cell::new(None) };
}

/// A simulated process. Each machine runs at most one at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Process {
    pub machine: u64,
    /// The sequence number of this process on its machine.
    pub incarnation: u64,
}

impl Process {
    /// Makes this the running process of its machine.
    pub fn start(self) {
        ALIVE.with_borrow_mut(|alive| alive.insert(self.machine, (self.incarnation, Duration::ZERO)));
    }

    /// Kills the process of a machine.
    pub fn kill(machine: u64) {
        ALIVE.with_borrow_mut(|alive| alive.remove(&machine));
    }

    /// Freezes the process of a machine until the given time since the start of the simulation.
    pub fn freeze(machine: u64, until: Duration) {
        ALIVE.with_borrow_mut(|alive| {
            if let Some((_, frozen_until)) = alive.get_mut(&machine) {
                *frozen_until = until.max(*frozen_until);
            }
        });
    }

    /// Calls `body`. Tasks that it spawns belong to this process.
    pub fn enter<T>(self, body: impl FnOnce() -> T) -> T {
        let before = POLLED.replace(Some(self));
        let result = body();
        POLLED.set(before);
        result
    }

    /// Returns the time until which this process is frozen, or `None` if it was killed.
    fn frozen_until(self) -> Option<Duration> {
        ALIVE.with_borrow(|alive| {
            alive
                .get(&self.machine)
                .filter(|(incarnation, _)| *incarnation == self.incarnation)
                .map(|(_, frozen_until)| *frozen_until)
        })
    }
}

/// A task of a process.
struct ProcessTask<F> {
    process: Process,
    task: Option<Pin<Box<F>>>,
    thaw: Option<Sleep>,
}

impl<F: Future> Future for ProcessTask<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.get_mut();
        loop {
            let Some(frozen_until) = this.process.frozen_until() else {
                this.thaw = None;
                this.process.enter(|| this.task = None);
                return Poll::Pending;
            };
            let now = SimInstant::now();
            let left = frozen_until.saturating_sub(now.elapsed_since_start());
            if left.is_zero() && this.thaw.is_none() {
                break;
            }
            let thaw = this.thaw.get_or_insert_with(|| {
                let late =
                    Duration::from_micros(FaultRuntime::thread_rng().random_range(0..RESUME_JITTER_MICROS));
                Sleep::until(now + left + late)
            });
            if Pin::new(thaw).poll(context).is_pending() {
                return Poll::Pending;
            }
            this.thaw = None;
        }
        match &mut this.task {
            Some(task) => this.process.enter(|| task.as_mut().poll(context)),
            None => Poll::Pending,
        }
    }
}

/// A deterministic runtime whose timers respect stalls, and whose tasks respect the state of their process.
pub struct FaultRuntime(Rc<Executor>);

impl FaultRuntime {
    /// Returns a runtime whose random numbers are derived from `seed`.
    pub fn with_seed(seed: u64) -> Self {
        Self(Executor::new(seed))
    }
}

impl std::fmt::Debug for FaultRuntime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FaultRuntime").field("now", &self.0.now.get()).finish()
    }
}

impl Drop for FaultRuntime {
    fn drop(&mut self) {
        self.0.drop_tasks();
    }
}

impl AsyncRuntime for FaultRuntime {
    type JoinError = oneshot::Canceled;
    type JoinHandle<T: OptionalSend + 'static> = oneshot::Receiver<T>;
    type Sleep = Sleep;
    type Instant = SimInstant;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = Timeout<T>;
    type ThreadLocalRng = SmallRng;
    type Watch = watch::OrderedWatch;
    // These need no tokio runtime, and serve their waiters in FIFO order.
    type Mpsc = TokioMpsc;
    type Oneshot = TokioOneshot;
    type Mutex<T: OptionalSend + 'static> = TokioMutex<T>;

    fn sleep_until(deadline: SimInstant) -> Sleep {
        Sleep::until(defer_past_stalls(deadline))
    }

    fn sleep(duration: Duration) -> Sleep {
        Self::sleep_until(SimInstant::now() + duration)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: SimInstant, future: F) -> Timeout<F> {
        Timeout { future: Box::pin(future), deadline: Self::sleep_until(deadline) }
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Timeout<F> {
        Self::timeout_at(SimInstant::now() + duration, future)
    }

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let (sender, handle) = oneshot::channel();
        let task = match POLLED.get() {
            None => future.boxed(),
            Some(process) => ProcessTask { process, task: Some(Box::pin(future)), thaw: None }.boxed(),
        };
        Executor::current().spawn(task.map(|output| drop(sender.send(output))).boxed());
        handle
    }

    // A task loses its sender only by a panic, because the task of a killed process stays pending.
    fn is_panic(_: &Self::JoinError) -> bool {
        true
    }

    fn thread_rng() -> SmallRng {
        SmallRng::from_rng(&mut Executor::current().rng.borrow_mut())
    }

    fn new(_threads: usize) -> Self {
        Self::with_seed(0)
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }

    // The default implementation starts a thread, whose timing would not be reproducible.
    fn spawn_blocking<F, T>(task: F) -> impl Future<Output = Result<T, std::io::Error>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        Self::spawn(async move { task() }).map_err(std::io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runtime_passes_the_conformance_suite_of_openraft() {
        openraft::testing::runtime::Suite::<FaultRuntime>::test_all();
    }

    #[test]
    fn panic_of_a_task_is_counted() {
        reset();
        let task = || FaultRuntime::spawn(async { panic!("a failed assertion") });
        let joined: Result<(), _> = FaultRuntime::with_seed(1).block_on(async { task().await });
        assert_eq!((joined, task_panics()), (Err(oneshot::Canceled), 1));
    }
}
