//! Tests of the exchange with the daemon, which the tests play.

use super::*;
use crate::outbox::Outbox;
use model::{ClusterId, Revision};
use resource_api::Cluster;
use resource_api::message::MonitorEnvironment;
use resource_api::reservation::{FormerOwnerView, RecordView};

const SHORT: Duration = Duration::from_millis(20);

fn id() -> ResourceId {
    ResourceId { group: "shop".parse().unwrap(), resource: "disk".parse().unwrap() }
}

fn lun() -> BTreeSet<String> {
    ["lun".to_owned()].into()
}

fn monitor(dir: &Path, view: Option<ReservationView>) -> (Arc<MonitorContext>, Arc<ReservationFence>) {
    let place = MonitorEnvironment { node: "n1".to_owned(), run_dir: dir.to_owned(), cgroup: None };
    let context = Arc::new(MonitorContext::new(place, Arc::new(Outbox::default())));
    show(&context, view);
    (context.clone(), Arc::new(ReservationFence::new(&id(), &context)))
}

fn show(context: &MonitorContext, reservations: Option<ReservationView>) {
    let reserves_disks = Some(ClusterId([7; 16]));
    context.set_cluster(Cluster { reserves_disks, reservations, ..Cluster::single_node("n1") });
}

fn view(version: u64, token: u64) -> ReservationView {
    let record = RecordView { id: id(), version: Revision(version), token, fenced_disks: BTreeSet::new() };
    ReservationView { version: Revision(version), records: vec![record], ..ReservationView::default() }
}

async fn next_request(context: &MonitorContext) -> ReservationChange {
    match context.outbox.next().await {
        Some(FromMonitor::Replication { message: ReplicationMessage::Reservation(change), .. }) => change,
        other => panic!("{other:?}"),
    }
}

/// Begins a registration, and commits its withdrawal in a view that `committed` builds from the token.
async fn withdraw(
    context: &MonitorContext,
    fence: &Arc<ReservationFence>,
    committed: impl Fn(u64) -> ReservationView,
) {
    let fence = fence.clone();
    let begun = scheduling::spawn_blocking(move || fence.begin_within(Duration::from_secs(60)).map(drop));
    let ReservationChange::Withdraw { token } = next_request(context).await else { panic!("no withdrawal") };
    show(context, Some(committed(token)));
    begun.await.unwrap().unwrap();
}

#[tokio::test]
async fn registration_needs_the_commit_of_its_own_withdrawal() {
    let dir = tempfile::tempdir().unwrap();
    let (context, fence) = monitor(dir.path(), Some(view(3, 1)));
    assert!(fence.begin_within(SHORT).err().unwrap().contains("no longer owns group shop"));
    next_request(&context).await;
    withdraw(&context, &fence, |token| view(4, token)).await;
}

#[tokio::test]
async fn fence_is_restored_for_the_current_version_of_the_record() {
    let dir = tempfile::tempdir().unwrap();
    let (context, fence) = monitor(dir.path(), Some(ReservationView::default()));
    fence.set_reserved(lun());
    assert!(matches!(next_request(&context).await, ReservationChange::Withdraw { .. }));
    show(&context, Some(view(5, 1)));
    let finish = ReservationChange::Finish { if_version: Revision(5), disks: lun() };
    assert_eq!(next_request(&context).await, finish);
    assert!(fence.begin_within(SHORT).is_err());
    assert!(fence.0.request_next_change(), "a failed withdrawal leaves the reservation as it was");
    fence.clear();
    assert!(!fence.0.request_next_change());
}

#[tokio::test]
async fn older_view_of_a_restarted_daemon_hides_neither_the_record_nor_a_former_owner() {
    let dir = tempfile::tempdir().unwrap();
    let (context, fence) = monitor(dir.path(), Some(view(3, 1)));
    let former = FormerOwnerView { name: "n2".to_owned(), id: id(), disks: lun() };
    let with_former = |token| ReservationView { former_owners: vec![former.clone()], ..view(4, token) };
    withdraw(&context, &fence, with_former).await;
    let (context, restarted) = monitor(dir.path(), None);
    assert!(restarted.begin_within(SHORT).is_err());
    show(&context, Some(view(3, 1)));
    assert_eq!(restarted.former_owners(&[]).unwrap(), ["n2"]);
    show(&context, Some(view(5, 1)));
    assert!(restarted.former_owners(&[]).unwrap().is_empty());
}

#[tokio::test]
async fn unreadable_view_hides_neither_the_record_nor_a_former_owner() {
    let dir = tempfile::tempdir().unwrap();
    let (_context, fence) = monitor(dir.path(), None);
    fs::create_dir_all(fence.0.path("view").unwrap()).unwrap();
    assert!(fence.begin_within(SHORT).is_err() && fence.former_owners(&[]).is_err());
}

#[test]
fn former_owner_is_found_by_its_disk_after_a_rename() {
    let old = ResourceId { group: "old".parse().unwrap(), ..id() };
    let former_owners = vec![FormerOwnerView { name: "n2".to_owned(), id: old, disks: lun() }];
    let view = ReservationView { former_owners, ..ReservationView::default() };
    assert_eq!(view.former_owners_of(&id(), &lun()), ["n2"]);
    assert!(view.former_owners_of(&id(), &["other".to_owned()].into()).is_empty());
}

#[test]
fn registration_of_an_earlier_monitor_blocks_the_next() {
    let dir = tempfile::tempdir().unwrap();
    let ((_, earlier), (_, next)) = (monitor(dir.path(), None), monitor(dir.path(), None));
    let registration = earlier.begin_within(SHORT).unwrap();
    assert!(next.begin_within(SHORT).err().unwrap().contains("earlier registration"));
    drop(registration);
    assert!(next.begin_within(SHORT).is_ok());
}

#[test]
fn clone_registers_without_a_commit() {
    let dir = tempfile::tempdir().unwrap();
    let view = ReservationView { untracked: [id().group].into(), ..ReservationView::default() };
    assert!(monitor(dir.path(), Some(view)).1.begin_within(SHORT).is_ok());
}
