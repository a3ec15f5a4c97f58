//! A deterministic executor: one thread, a virtual clock and a seeded random number generator.
//!
//! Tasks are polled in the order in which they were woken. When none is runnable, the clock jumps to the earliest timer.

use futures::future::BoxFuture;
use nonpoison::Mutex;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

thread_local! {
    /// The executor that is running on this thread.
    static CURRENT: RefCell<Option<Rc<Executor>>> = const { RefCell::new(None) };
    /// The number of tasks of this thread's simulation that have panicked.
    pub(super) static TASK_PANICS: Cell<u32> = const { Cell::new(0) };
}

/// A timer: its deadline on the executor's clock, and an ID that orders equal deadlines by creation.
pub(super) type TimerKey = (Duration, u64);

type RunQueue = Mutex<VecDeque<Arc<TaskWaker>>>;

pub(super) struct Executor {
    /// The virtual time since the start of the simulation.
    pub(super) now: Cell<Duration>,
    pub(super) timers: RefCell<BTreeMap<TimerKey, Waker>>,
    pub(super) rng: RefCell<SmallRng>,
    last_id: Cell<u64>,
    /// The unfinished tasks by ID, except the one that is being polled.
    tasks: RefCell<BTreeMap<u64, BoxFuture<'static, ()>>>,
    runnable: Arc<RunQueue>,
}

struct TaskWaker {
    id: u64,
    is_queued: AtomicBool,
    runnable: std::sync::Weak<RunQueue>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        if !self.is_queued.swap(true, Ordering::Relaxed)
            && let Some(runnable) = self.runnable.upgrade()
        {
            runnable.lock().push_back(self);
        }
    }
}

/// Makes an executor the current one until it is dropped.
struct Entered {
    previous: Option<Rc<Executor>>,
}

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.previous.take());
    }
}

impl Executor {
    pub(super) fn new(seed: u64) -> Rc<Self> {
        Rc::new(Self {
            now: Cell::default(),
            timers: RefCell::default(),
            rng: RefCell::new(SmallRng::seed_from_u64(seed)),
            last_id: Cell::default(),
            tasks: RefCell::default(),
            runnable: Arc::default(),
        })
    }

    pub(super) fn try_current() -> Option<Rc<Self>> {
        CURRENT.with_borrow(Clone::clone)
    }

    pub(super) fn current() -> Rc<Self> {
        Self::try_current().expect("the simulated runtime is used only inside `block_on`")
    }

    pub(super) fn next_id(&self) -> u64 {
        self.last_id.update(|id| id + 1);
        self.last_id.get()
    }

    pub(super) fn spawn(&self, task: BoxFuture<'static, ()>) {
        let id = self.schedule_new_task();
        self.tasks.borrow_mut().insert(id, task);
    }

    /// Runs the tasks until `main` completes. Panics if everything waits and no timer is set.
    pub(super) fn block_on<T>(self: &Rc<Self>, main: impl Future<Output = T>) -> T {
        let _entered = self.enter();
        let (mut main, main_id) = (pin!(main), self.schedule_new_task());
        loop {
            let Some(woken) = self.runnable.lock().pop_front() else {
                self.fire_earliest_timer();
                continue;
            };
            woken.is_queued.store(false, Ordering::Relaxed);
            let (id, waker) = (woken.id, Waker::from(woken));
            let mut context = Context::from_waker(&waker);
            if id != main_id {
                self.poll_task(id, &mut context);
            } else if let Poll::Ready(output) = main.as_mut().poll(&mut context) {
                return output;
            }
        }
    }

    /// Drops all tasks. Their destructors may read the clock and spawn further tasks.
    pub(super) fn drop_tasks(self: &Rc<Self>) {
        let _entered = self.enter();
        while !self.tasks.borrow().is_empty() {
            drop(self.tasks.take());
        }
    }

    fn enter(self: &Rc<Self>) -> Entered {
        Entered { previous: CURRENT.replace(Some(Rc::clone(self))) }
    }

    fn schedule_new_task(&self) -> u64 {
        let (id, runnable) = (self.next_id(), Arc::downgrade(&self.runnable));
        Arc::new(TaskWaker { id, is_queued: AtomicBool::new(false), runnable }).wake();
        id
    }

    fn poll_task(&self, id: u64, context: &mut Context<'_>) {
        let Some(mut task) = self.tasks.borrow_mut().remove(&id) else { return };
        match catch_unwind(AssertUnwindSafe(|| task.as_mut().poll(context))) {
            Ok(Poll::Pending) => drop(self.tasks.borrow_mut().insert(id, task)),
            Ok(Poll::Ready(())) => {}
            Err(_panic) => TASK_PANICS.set(TASK_PANICS.get() + 1),
        }
    }

    fn fire_earliest_timer(&self) {
        let earliest = self.timers.borrow_mut().pop_first();
        let ((deadline, _), waker) = earliest.expect("deadlock: no task is runnable, and no timer is set");
        self.now.update(|now| now.max(deadline));
        waker.wake();
    }
}
