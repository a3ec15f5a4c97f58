//! Incidents in simulated time, and the formats of their messages.

use super::alert_hold::AlertHold;
use super::conditions::Conditions;
use super::incident::Incident;
use super::incident::Phase::{self, Opened, Resolved, Updated};
use super::ledger::Ledger;
use super::message::Message;
use super::occurrence::{
    GROUP_DOWN, GROUP_UNPROTECTED, NODE_DOWN, Occurrence, QUORUM_LOST, ROLLED_BACK, Subject,
};
use model::Timestamp;
use model::desired::{Channel, NotifySpec, WebhookFormat};
use model::stored::EventRecord;
use std::time::Duration;

const RESOURCE_FAILED: u32 = events::ResourceFailed::ENTRY.id;
const GROUP_FAILED: u32 = events::GroupFailed::ENTRY.id;
const GROUP_OWNED: u32 = events::GroupOwned::ENTRY.id;

/// A sender and the messages that it has delivered.
struct Sender {
    name: &'static str,
    recipient: NotifySpec,
    ledger: Ledger,
    conditions: Conditions,
    now: Timestamp,
    messages: Vec<Message>,
}

impl Sender {
    fn new(name: &'static str) -> Self {
        let recipient = NotifySpec {
            name: "ops".parse().unwrap(),
            channel: Channel::Mail(Vec::new()),
            level: Some("warning".into()),
            events: vec![GROUP_OWNED],
            groups: Vec::new(),
        };
        let conditions = Conditions { includes_groups: true, ..Conditions::default() };
        let now = Timestamp::from_unix_ms(1_800_000_000_000);
        Self { name, recipient, ledger: Ledger::default(), conditions, now, messages: Vec::new() }
    }

    /// `about` is a node if it begins with `n`, and otherwise a group.
    fn occurrence(&self, id: u32, about: &str, text: &str) -> Occurrence {
        let (entry, field) =
            (events::entry(id).unwrap(), if about.starts_with('n') { "node" } else { "group" });
        let record = serde_json::json!({
            "seq": 1, "node": self.name, "time": self.now, "id": id, "name": entry.name,
            "level": entry.level.to_string(), "text": text, "fields": { field: about },
        });
        Occurrence::from_event(&serde_json::from_value::<EventRecord>(record).unwrap())
    }

    fn log_event(&mut self, id: u32, about: &str) -> Subject {
        let occurrence = self.occurrence(id, about, &format!("About {about}."));
        if occurrence.is_for(&self.recipient) {
            self.ledger.record_event(occurrence.clone(), self.name, self.now);
        }
        occurrence.subject
    }

    fn begin_condition(&mut self, id: u32, about: &str) {
        let subject = self.log_event(id, about);
        self.conditions.active.insert((id, subject));
    }

    /// Lets time pass, and returns the phases of the messages that are sent meanwhile.
    fn run_for(&mut self, seconds: u64) -> Vec<Phase> {
        let before = self.messages.len();
        for _ in 0..seconds {
            self.now = self.now.plus(Duration::from_secs(1));
            self.ledger.advance_to(self.now, &self.conditions, &self.recipient, self.name);
            for incident in self.ledger.open.clone() {
                let Some(phase) = incident.due_phase(false, self.now) else { continue };
                self.messages.extend(Message::new("shop", phase, &incident, self.now));
                self.ledger.record_delivery(phase, &incident, self.now);
            }
        }
        self.messages[before..].iter().map(|message| message.phase).collect()
    }

    fn recover(&mut self) -> Vec<Phase> {
        self.conditions.active.clear();
        self.run_for(300)
    }

    fn last_email(&self) -> String {
        let (subject, body) = self.messages.last().unwrap().to_email();
        format!("{subject}\n{body}")
    }
}

#[test]
fn agent_that_keeps_failing_causes_one_message_one_update_and_one_all_clear() {
    let mut sender = Sender::new("n1");
    for _ in 0..100 {
        for id in [RESOURCE_FAILED, events::ResourceRestarting::ENTRY.id, GROUP_OWNED] {
            sender.log_event(id, "web");
        }
        sender.run_for(3);
    }
    assert_eq!(sender.messages.len(), 1);
    sender.begin_condition(GROUP_DOWN, "web");
    sender.log_event(GROUP_FAILED, "web");
    assert_eq!(sender.run_for(3_600), [Updated]);
    assert_eq!(sender.recover(), [Resolved]);
    assert!(sender.last_email().starts_with("[shop] resolved: GROUP_DOWN web"), "{}", sender.last_email());
    assert!(sender.ledger.open.is_empty());
}

#[test]
fn outage_is_reported_once_with_its_latest_reason() {
    let mut sender = Sender::new("n1");
    let report = |sender: &mut Sender, reason: &str| {
        sender.ledger.record_event(sender.occurrence(GROUP_DOWN, "web", reason), "n1", sender.now);
    };
    sender.begin_condition(GROUP_DOWN, "web");
    report(&mut sender, "No node can run it.");
    let in_delivery = sender.ledger.open[0].clone();
    assert_eq!(in_delivery.main_event().unwrap().text, "No node can run it.");
    report(&mut sender, "The next retry is in 5 s.");
    sender.ledger.record_delivery(Opened, &in_delivery, sender.now);
    assert_eq!(sender.run_for(600), []);
}

#[test]
fn flapping_service_causes_four_messages_regardless_of_the_number_of_failures() {
    for interval in [32, 45, 60, 180, 300, 590] {
        let mut sender = Sender::new("n1");
        let mut phases = Vec::new();
        for _ in 0..20 {
            for id in [RESOURCE_FAILED, events::ResourceRestarting::ENTRY.id, GROUP_OWNED] {
                sender.log_event(id, "web");
            }
            phases.extend(sender.run_for(interval));
        }
        assert_eq!(phases, [Opened, Resolved, Opened], "every {interval} s");
        assert!(
            sender.last_email().contains("after 10 minutes without a failure"),
            "{}",
            sender.last_email()
        );
        assert_eq!(sender.run_for(1_200), [Resolved], "every {interval} s");
        sender.log_event(RESOURCE_FAILED, "web");
        assert_eq!(sender.run_for(35), [Opened, Resolved], "a later failure is not flapping");
    }
}

#[test]
fn flapping_is_detected_by_a_successor_and_hides_no_outage() {
    let (mut first, mut second) = (Sender::new("n1"), Sender::new("n2"));
    first.log_event(RESOURCE_FAILED, "web");
    assert_eq!([first.run_for(60), second.run_for(60)].concat(), [Opened, Resolved]);
    second.ledger.merge_copy(first.ledger);
    second.log_event(RESOURCE_FAILED, "web");
    assert_eq!(second.run_for(120), [Opened]);
    second.log_event(RESOURCE_FAILED, "db");
    assert_eq!(second.run_for(35), [Opened, Resolved]);
    second.begin_condition(GROUP_DOWN, "web");
    assert_eq!(second.run_for(20), [Updated]);
    assert_eq!(second.run_for(3_600), []);
    assert_eq!([second.recover(), second.run_for(310)], [vec![], vec![Resolved]]);
}

#[test]
fn node_loss_after_a_failure_of_the_same_group_is_not_flapping() {
    let mut sender = Sender::new("n1");
    sender.begin_condition(GROUP_DOWN, "web");
    assert_eq!([sender.run_for(10), sender.recover()].concat(), [Opened, Resolved]);
    sender.begin_condition(NODE_DOWN, "n3");
    sender.begin_condition(GROUP_DOWN, "web");
    assert_eq!([sender.run_for(10), sender.recover()].concat(), [Opened, Resolved]);
}

#[test]
fn lost_node_with_a_thousand_groups_is_one_incident_of_bounded_size() {
    let mut sender = Sender::new("n1");
    let groups: Vec<_> = (0..1_000).map(|number| format!("g{number}")).collect();
    sender.begin_condition(NODE_DOWN, "n3");
    sender.run_for(3);
    groups.iter().for_each(|group| drop(sender.log_event(GROUP_OWNED, group)));
    assert_eq!(sender.run_for(10), [Opened]);
    for _leader in 0..2 {
        groups.iter().for_each(|group| sender.begin_condition(GROUP_UNPROTECTED, group));
        assert_eq!(sender.run_for(600), []);
    }
    assert!(serde_json::to_string(&sender.ledger).unwrap().len() < 20_000);
    sender.conditions.active.clear();
    sender.run_for(2);
    sender.log_event(events::UncleanStop::ENTRY.id, "n3");
    groups.iter().for_each(|group| drop(sender.log_event(GROUP_OWNED, group)));
    assert_eq!(sender.recover(), [Resolved]);
}

#[test]
fn takeover_after_the_update_waits_for_the_all_clear() {
    let mut sender = Sender::new("n1");
    sender.begin_condition(NODE_DOWN, "n3");
    assert_eq!(sender.run_for(14), [Opened]);
    sender.begin_condition(GROUP_DOWN, "db");
    assert_eq!(sender.run_for(20), [Updated]);
    sender.log_event(GROUP_OWNED, "web");
    assert_eq!(sender.run_for(600), []);
    assert_eq!(sender.recover(), [Resolved]);
    assert!(sender.last_email().contains("GROUP_OWNED"), "{}", sender.last_email());
}

#[test]
fn lost_quorum_reaches_the_recipient_of_one_group() {
    let mut sender = Sender::new("n1");
    sender.recipient.groups = vec!["web".parse().unwrap()];
    sender.begin_condition(NODE_DOWN, "n2");
    sender.begin_condition(GROUP_DOWN, "db");
    assert_eq!(sender.run_for(60), []);
    sender.begin_condition(QUORUM_LOST, "n1");
    assert_eq!(sender.run_for(600), [Opened]);
    sender.conditions.active.remove(&(QUORUM_LOST, Subject::Quorum));
    sender.log_event(GROUP_OWNED, "web");
    assert_eq!(sender.run_for(600), [Resolved]);
}

#[test]
fn open_incident_does_not_hide_another_failure() {
    let mut sender = Sender::new("n1");
    sender.begin_condition(NODE_DOWN, "n3");
    sender.begin_condition(GROUP_UNPROTECTED, "web");
    assert_eq!(sender.run_for(10), [Opened]);
    for (group, phase) in [("db", Updated), ("mail", Opened), ("web", Opened)] {
        sender.begin_condition(GROUP_DOWN, group);
        assert_eq!(sender.run_for(30), [phase], "{group}");
        assert!(sender.last_email().contains(&format!("About {group}")));
    }
    assert_eq!(sender.recover(), [Resolved; 3]);
}

#[test]
fn each_planned_move_is_one_message_without_an_all_clear() {
    let mut sender = Sender::new("n1");
    for _ in 0..2 {
        sender.log_event(GROUP_OWNED, "web");
        sender.log_event(GROUP_OWNED, "db");
        assert_eq!(sender.run_for(10), [Opened]);
    }
    assert_eq!(sender.recover(), []);
    assert!(sender.ledger.open.is_empty());
}

#[test]
fn no_all_clear_is_sent_while_the_state_is_unknown() {
    let mut sender = Sender::new("n1");
    sender.begin_condition(GROUP_DOWN, "web");
    assert_eq!(sender.run_for(10), [Opened]);
    sender.conditions.includes_groups = false;
    assert_eq!(sender.recover(), []);
    sender.conditions.includes_groups = true;
    assert_eq!(sender.recover(), [Resolved]);
}

#[test]
fn successor_sends_the_all_clear_and_an_outdated_copy_does_not_repeat_it() {
    let (mut first, mut second) = (Sender::new("n1"), Sender::new("n2"));
    first.begin_condition(GROUP_DOWN, "web");
    assert_eq!(first.run_for(10), [Opened]);
    second.ledger.merge_copy(first.ledger.clone());
    assert_eq!(second.recover(), [Resolved]);
    first.ledger.merge_copy(second.ledger.clone());
    assert_eq!(first.recover(), []);
}

#[test]
fn both_sides_of_a_partition_share_one_all_clear() {
    let (mut minority, mut majority) = (Sender::new("n1"), Sender::new("n2"));
    minority.begin_condition(QUORUM_LOST, "n1");
    majority.begin_condition(NODE_DOWN, "n1");
    assert_eq!([minority.run_for(600), majority.run_for(600)], [[Opened]; 2]);
    minority.ledger.merge_copy(majority.ledger.clone());
    assert_eq!(minority.recover(), [Resolved]);
    majority.ledger.merge_copy(minority.ledger.clone());
    assert_eq!(majority.recover(), []);
}

#[test]
fn event_text_stays_text_in_every_format() {
    let mut sender = Sender::new("n1");
    let text = format!("<!channel> \"\\ \x1b[2J\r\nBcc: a@b {} FATAL", "é".repeat(5_000));
    sender.ledger.record_event(sender.occurrence(RESOURCE_FAILED, "web", &text), "n1", sender.now);
    assert_eq!(sender.run_for(100), [Opened, Resolved]);
    let (subject, body) = sender.messages[0].to_email();
    assert_eq!(subject, "[shop] error: RESOURCE_FAILED web on n1");
    assert!(body.contains(" FATAL\n") && !body.contains(['\r', '\x1b']) && !body.contains("\nBcc"), "{body}");
    assert!(body.lines().all(|line| line.len() < 998));
    let json = |index: usize, format| sender.messages[index].to_requests(format, "key", 5).remove(0);
    let slack = json(0, WebhookFormat::Slack).to_string();
    assert!(slack.contains("&lt;!channel&gt;") && !slack.contains('<'), "{slack}");
    assert!(!json(0, WebhookFormat::Teams).to_string().contains("\"TextBlock\""));
    let [trigger, resolve] = [0, 1].map(|index| json(index, WebhookFormat::Pagerduty));
    assert_eq!([&trigger["event_action"], &resolve["event_action"]], ["trigger", "resolve"]);
    assert_eq!(trigger["dedup_key"], resolve["dedup_key"]);
    assert!(trigger["payload"]["summary"].as_str().unwrap().len() <= 1_024);
    let [firing, resolved] = [0, 1].map(|index| json(index, WebhookFormat::Alertmanager));
    assert_eq!(firing[0]["labels"], resolved[0]["labels"]);
    assert_eq!(resolved[0]["endsAt"], sender.messages[1].incident.recovered_at().unwrap().to_string());
}

#[test]
fn alert_is_resolved_only_after_alertmanager_has_forwarded_its_latest_version() {
    let mut sender = Sender::new("n1");
    sender.log_event(RESOURCE_FAILED, "web");
    assert_eq!(sender.run_for(10), [Opened]);
    let (mut hold, start) = (AlertHold::default(), tokio::time::Instant::now());
    let mut may_resolve = |incident: &Incident, seconds| {
        let now = start + Duration::from_secs(seconds);
        hold.observe(std::slice::from_ref(incident), now);
        hold.may_resolve(incident, now)
    };
    let mut incident = sender.ledger.open[0].clone();
    assert_eq!([0, 330, 360].map(|seconds| may_resolve(&incident, seconds)), [false, false, true]);
    incident.mark_reported(&incident.clone());
    assert_eq!([400, 760].map(|seconds| may_resolve(&incident, seconds)), [false, true]);
}

#[test]
fn reporter_of_a_group_failure_is_not_named_as_the_failed_node() {
    let mut sender = Sender::new("n3");
    sender.log_event(GROUP_FAILED, "web");
    assert_eq!(sender.run_for(10), [Opened]);
    let (email, message) = (sender.last_email(), &sender.messages[0]);
    assert!(email.starts_with("[shop] error: GROUP_FAILED web\n"), "{email}");
    assert!(email.contains("Z GROUP_FAILED (1205, reported by n3): "), "{email}");
    assert_eq!(message.to_requests(WebhookFormat::Alertmanager, "", 5)[0][0]["labels"].get("node"), None);
    assert_eq!(message.to_requests(WebhookFormat::Pagerduty, "key", 5)[0]["payload"]["source"], "shop");
    assert_eq!(sender.occurrence(ROLLED_BACK, "web", "").affected_node(), None);
}

#[test]
fn failure_after_a_recovery_is_a_new_incident() {
    for cause in [QUORUM_LOST, NODE_DOWN] {
        let mut sender = Sender::new("n1");
        sender.begin_condition(cause, "n2");
        assert_eq!(sender.run_for(10), [Opened]);
        sender.conditions.active.clear();
        assert_eq!(sender.run_for(19), []);
        sender.log_event(GROUP_FAILED, "web");
        sender.log_event(ROLLED_BACK, "web");
        assert_eq!(sender.run_for(6), [Opened]);
        let email = sender.last_email();
        assert!(email.contains("GROUP_FAILED") && email.contains("ROLLED_BACK"), "{email}");
        assert_eq!(sender.run_for(10), [Resolved]);
        let email = sender.last_email();
        assert!(email.contains("after 11 s") && !email.contains("web"), "{email}");
        assert_eq!(sender.recover(), [Resolved]);
    }
}

#[test]
fn late_consequences_of_a_lost_quorum_stay_in_its_incident() {
    let mut sender = Sender::new("n1");
    sender.begin_condition(QUORUM_LOST, "n1");
    assert_eq!(sender.run_for(10), [Opened]);
    let delayed = sender.occurrence(RESOURCE_FAILED, "db", "Logged during the outage.");
    sender.conditions.active.clear();
    sender.run_for(12);
    sender.ledger.record_event(delayed, "n1", sender.now);
    sender.log_event(GROUP_DOWN, "web");
    assert_eq!(sender.recover(), [Resolved]);
}

#[test]
fn outage_that_joins_a_warning_pages_again_and_every_alert_is_resolved() {
    let mut sender = Sender::new("n1");
    sender.begin_condition(GROUP_UNPROTECTED, "web");
    assert_eq!(sender.run_for(10), [Opened]);
    let outage = sender.occurrence(GROUP_DOWN, "web", "Down.");
    sender.conditions.active.insert((GROUP_DOWN, outage.subject.clone()));
    sender.ledger.open[0].add_event(outage, sender.now);
    assert_eq!(sender.run_for(60), [Updated]);
    assert_eq!(sender.recover(), [Resolved]);
    let base = format!("steadfast/shop/{}", sender.messages[0].incident.id);
    let requests = |protocol| {
        let all =
            sender.messages.iter().flat_map(|it| it.to_requests(WebhookFormat::Pagerduty, "key", protocol));
        let describe = |body: serde_json::Value| {
            let [action, key] = ["event_action", "dedup_key"].map(|field| body[field].as_str().unwrap());
            format!("{action} {}", key.replace(&base, "id"))
        };
        all.map(describe).collect::<Vec<_>>()
    };
    assert_eq!(
        requests(5),
        ["trigger id", "trigger id/error", "resolve id", "resolve id", "resolve id/error"]
    );
    assert_eq!(requests(4), ["trigger id", "trigger id", "resolve id"]);
}
