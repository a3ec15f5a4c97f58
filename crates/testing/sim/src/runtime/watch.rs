//! A watch channel that wakes its receivers in a reproducible order. tokio's chooses the order at random.

use nonpoison::{Mutex, RwLock};
use openraft::async_runtime::watch::{RecvError, SendError};
use openraft::async_runtime::{Watch, WatchReceiver, WatchSender};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Arc, RwLockReadGuard};
use std::task::{Poll, Waker};

/// The implementation of openraft's `Watch` for the simulation.
pub struct OrderedWatch;

struct Channel<T> {
    value: RwLock<T>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The number of changes of the value.
    version: u64,
    senders: usize,
    last_receiver_id: u64,
    /// All receivers by ID, with the waker of each one that waits.
    receivers: BTreeMap<u64, Option<Waker>>,
}

impl State {
    fn wake_receivers(&mut self) {
        self.receivers.values_mut().filter_map(Option::take).for_each(Waker::wake);
    }
}

pub struct Sender<T>(Arc<Channel<T>>);

pub struct Receiver<T> {
    channel: Arc<Channel<T>>,
    id: u64,
    seen_version: u64,
}

impl Watch for OrderedWatch {
    type Sender<T: Send + Sync> = Sender<T>;
    type Receiver<T: Send + Sync> = Receiver<T>;
    type Ref<'a, T: Send + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: Send + Sync>(initial: T) -> (Sender<T>, Receiver<T>) {
        let channel = Arc::new(Channel { value: RwLock::new(initial), state: Mutex::default() });
        (Sender::attach(&channel), Receiver::attach(&channel, 0))
    }
}

impl<T> Sender<T> {
    fn attach(channel: &Arc<Channel<T>>) -> Self {
        channel.state.lock().senders += 1;
        Self(Arc::clone(channel))
    }
}

impl<T: Send + Sync> WatchSender<OrderedWatch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        if self.0.state.lock().receivers.is_empty() {
            return Err(SendError(value));
        }
        self.send_if_modified(|current| {
            *current = value;
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let is_modified = modify(&mut self.0.value.write());
        if is_modified {
            let mut state = self.0.state.lock();
            state.version += 1;
            state.wake_receivers();
        }
        is_modified
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.0.value.read()
    }

    fn subscribe(&self) -> Receiver<T> {
        let version = self.0.state.lock().version;
        Receiver::attach(&self.0, version)
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self::attach(&self.0)
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.senders -= 1;
        if state.senders == 0 {
            state.wake_receivers();
        }
    }
}

impl<T> Receiver<T> {
    fn attach(channel: &Arc<Channel<T>>, seen_version: u64) -> Self {
        let mut state = channel.state.lock();
        state.last_receiver_id += 1;
        let id = state.last_receiver_id;
        state.receivers.insert(id, None);
        Self { channel: Arc::clone(channel), id, seen_version }
    }
}

impl<T: Send + Sync> WatchReceiver<OrderedWatch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        poll_fn(|context| {
            let mut state = self.channel.state.lock();
            if std::mem::replace(&mut self.seen_version, state.version) != state.version {
                return Poll::Ready(Ok(()));
            }
            if state.senders == 0 {
                return Poll::Ready(Err(RecvError(())));
            }
            state.receivers.insert(self.id, Some(context.waker().clone()));
            Poll::Pending
        })
        .await
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.channel.value.read()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        self.seen_version = self.channel.state.lock().version;
        self.channel.value.read()
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self::attach(&self.channel, self.seen_version)
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.channel.state.lock().receivers.remove(&self.id);
    }
}
