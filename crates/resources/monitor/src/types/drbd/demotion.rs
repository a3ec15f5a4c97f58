//! Refuses the demotion of a resource whose device is in use. The agent would retry until its timeout and fail, and so
//! would the stop that follows, which gets the node fenced.
//!
//! Only the attempt shows whether a user is an obstacle, because the cluster's own users have stopped by then. The
//! obstacle is reported for as long as one of the users that were found remains, and the leader keeps the primary here
//! meanwhile. If it keeps ordering the demotion nevertheless, the agent is called.

use super::utilities::Utilities;
use crate::types::physical_disk::openers::{Opener, find_openers};
use nonpoison::Mutex;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The time that brief users, such as udev, have to close the device.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// A demotion that is still ordered this long after a refusal was planned with knowledge of the obstacle.
const REPORT_DELAY_MAX: Duration = Duration::from_secs(10);
/// A demotion that is ordered this long after the previous one is a new attempt.
const SERIES_GAP: Duration = Duration::from_secs(30);
/// The time for which an obstacle is reported if no user was found.
const UNKNOWN_USER_TIMEOUT: Duration = Duration::from_secs(300);
/// The maximum number of users that a message names.
const NAMED_MAX: usize = 3;

/// The users of the device at a refused demotion.
#[derive(Debug)]
pub(in crate::types) struct Obstacle {
    openers: Vec<Opener>,
    first_refusal: Instant,
    last_refusal: Instant,
    expires_at: Option<Instant>,
}

impl Obstacle {
    pub(in crate::types) fn new(openers: Vec<Opener>, now: Instant) -> Self {
        Self { openers, first_refusal: now, last_refusal: now, expires_at: None }
    }

    /// Ends the obstacle with the current series of orders. The cluster's own mount is among the users if the service
    /// could not be stopped. That mount outlasts the failure, so only a new attempt shows whether an obstacle remains.
    pub(in crate::types) fn limit_to_series(&mut self) {
        self.expires_at = Some(self.last_refusal + SERIES_GAP);
    }

    /// Records a further order to demote, and returns whether it is refused too.
    pub(in crate::types) fn refuses(&mut self, now: Instant) -> bool {
        if now - self.last_refusal >= SERIES_GAP {
            self.first_refusal = now;
        }
        self.last_refusal = now;
        now - self.first_refusal < REPORT_DELAY_MAX
    }

    /// Forgets the users that are not among the `current` ones, and returns whether the obstacle remains.
    pub(in crate::types) fn remains(&mut self, current: &[Opener], now: Instant) -> bool {
        if self.expires_at.is_some_and(|at| now >= at) {
            return false;
        }
        if self.openers.is_empty() {
            return now - self.first_refusal < UNKNOWN_USER_TIMEOUT;
        }
        self.openers.retain(|known| current.iter().any(|opener| opener.key == known.key));
        !self.openers.is_empty()
    }

    pub(in crate::types) fn describe(&self) -> String {
        let named: Vec<&str> =
            self.openers.iter().take(NAMED_MAX).map(|it| it.description.as_str()).collect();
        match self.openers.len() - named.len() {
            _ if named.is_empty() => {
                "the DRBD device is in use, but by no visible process or mount".to_owned()
            }
            0 => named.join(", and "),
            more => format!("{} (and {more} more)", named.join(", and ")),
        }
    }
}

/// The obstacle to the demotion of one resource.
#[derive(Default)]
pub(in crate::types) struct DemotionGuard(Mutex<Option<Obstacle>>);

impl DemotionGuard {
    /// Demotes the resource if it can. The error describes the obstacle; any other failure is left to the agent.
    pub(in crate::types) async fn try_demotion(&self, utilities: &Utilities) -> Result<(), String> {
        if let Some(obstacle) = self.0.lock().as_mut() {
            return if obstacle.refuses(Instant::now()) { Err(obstacle.describe()) } else { Ok(()) };
        }
        let began = Instant::now();
        while utilities.is_demotion_refused().await {
            if began.elapsed() >= CLOSE_TIMEOUT {
                let obstacle = find_obstacle(utilities).await;
                return Err(self.0.lock().insert(obstacle).describe());
            }
            sleep(RETRY_DELAY).await;
        }
        Ok(())
    }

    /// The obstacle as of its latest check.
    pub(in crate::types) fn describe_obstacle(&self) -> Option<String> {
        self.0.lock().as_ref().map(Obstacle::describe)
    }

    /// See [`Obstacle::limit_to_series`].
    pub(in crate::types) fn limit_obstacle(&self) {
        self.0.lock().iter_mut().for_each(Obstacle::limit_to_series);
    }

    /// Checks whether the obstacle remains, and describes it.
    pub(in crate::types) async fn check_obstacle(&self, is_primary: bool, minors: &[u32]) -> Option<String> {
        self.0.lock().as_ref()?;
        let current = list_openers(minors).await;
        let mut obstacle = self.0.lock();
        obstacle.take_if(|known| !is_primary || !known.remains(&current, Instant::now()));
        obstacle.as_ref().map(Obstacle::describe)
    }
}

/// Finds the current users of the resource's devices.
pub(in crate::types) async fn find_obstacle(utilities: &Utilities) -> Obstacle {
    let minors = utilities.read_status().await.ok().flatten().unwrap_or_default().minors;
    Obstacle::new(list_openers(&minors).await, Instant::now())
}

async fn list_openers(minors: &[u32]) -> Vec<Opener> {
    let devices: Vec<PathBuf> = minors.iter().map(|minor| format!("/dev/drbd{minor}").into()).collect();
    let find = move || devices.iter().flat_map(|device| find_openers(device)).collect::<Vec<_>>();
    scheduling::spawn_blocking(find).await.unwrap_or_default()
}
