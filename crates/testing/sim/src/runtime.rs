//! The async runtime of the simulation: openraft's, extended with machine stalls and with processes that can be frozen
//! or killed.
//!
//! A stall (`stall_all_machines`) affects all machines. Every action of a simulated node, including message delivery,
//! is triggered by a timer, so a stall is implemented by deferring timers. Timers that were due during the stall fire
//! after it, in random order.
//!
//! A freeze or kill affects one [`Process`]. A task belongs to a process if it is spawned by another task of that
//! process, or inside [`Process::enter`]. The tasks of a frozen process are not polled until it resumes. The tasks of a
//! killed process are dropped at their current await point, as with `kill -9`.

use openraft::OptionalSend;
use openraft::async_runtime::{AsyncRuntime, Instant};
use openraft_rt_sim::{SimInstant, SimRuntime, SimSleep};
use rand::RngExt;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

/// The maximum delay in microseconds between the end of a stall and a deferred timer. Machines and their tasks do not
/// all resume at the same instant.
const RESUME_JITTER_MICROS: u64 = 20_000;

thread_local! {
    /// The scheduled stalls, as time ranges since the start of this thread's simulation.
    static STALLS: RefCell<Vec<Range<Duration>>> = const { RefCell::new(Vec::new()) };
}

thread_local! {
    /// The number of tasks of this thread's simulation that have panicked.
    static TASK_PANICS: Cell<u32> = const { Cell::new(0) };
}

/// Returns the number of tasks that have panicked in this thread's latest simulation. The executor catches panics, so a
/// failed assertion in the product or in openraft would otherwise go unnoticed.
pub fn task_panics() -> u32 {
    TASK_PANICS.get()
}

/// Counts the panic of the task that holds it.
struct PanicCounter;

impl Drop for PanicCounter {
    fn drop(&mut self) {
        if std::thread::panicking() {
            TASK_PANICS.set(TASK_PANICS.get() + 1);
        }
    }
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
        let late = Duration::from_micros(SimRuntime::thread_rng().random_range(0..RESUME_JITTER_MICROS));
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
    thaw: Option<SimSleep>,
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
                    Duration::from_micros(SimRuntime::thread_rng().random_range(0..RESUME_JITTER_MICROS));
                SimRuntime::sleep_until(now + left + late)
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

/// openraft's simulation runtime, except that timers respect stalls and tasks respect the state of their process.
#[derive(Debug)]
pub struct FaultRuntime(SimRuntime);

impl AsyncRuntime for FaultRuntime {
    type JoinError = <SimRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <SimRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <SimRuntime as AsyncRuntime>::Sleep;
    type Instant = SimInstant;
    type TimeoutError = <SimRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <SimRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <SimRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <SimRuntime as AsyncRuntime>::Mpsc;
    type Watch = <SimRuntime as AsyncRuntime>::Watch;
    type Oneshot = <SimRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <SimRuntime as AsyncRuntime>::Mutex<T>;

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        SimRuntime::sleep_until(defer_past_stalls(deadline))
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Self::sleep_until(SimInstant::now() + duration)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        SimRuntime::timeout_at(defer_past_stalls(deadline), future)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        Self::timeout_at(SimInstant::now() + store::engine::runtime_timeout(duration), future)
    }

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let future = async move {
            let _counter = PanicCounter;
            future.await
        };
        match POLLED.get() {
            None => SimRuntime::spawn(future),
            Some(process) => {
                SimRuntime::spawn(ProcessTask { process, task: Some(Box::pin(future)), thaw: None })
            }
        }
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        SimRuntime::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        SimRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(SimRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }

    fn spawn_blocking<F, T>(task: F) -> impl Future<Output = Result<T, std::io::Error>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        SimRuntime::spawn_blocking(task)
    }
}
