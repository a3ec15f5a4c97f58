//! The keys of `[[group.hook]]`, `[[check]]` and `[[notify]]`.

use super::ValueKind::{self, List, Map, Names, OneOf, Plain, Text, TextOrSecret};
use super::entries::quoted_list;
use super::{COMMAND, Entries, Key, Keyword, Table, duration_in, field, integer_in};
use crate::types::Kind;
use model::desired::{
    BuiltinCheck, Channel, CheckSpec, GroupHook, HookState, NotifySpec, WebhookFormat, WebhookSpec,
};

pub(crate) const LEVELS: [&str; 4] = ["information", "warning", "error", "critical"];
pub(crate) const EVENT_ID: Kind = Kind::Number { min: 1_000, max: 99_999 };

const DURATION: ValueKind = duration_in(100..=3_600_000);
const RUN_COUNT: ValueKind = integer_in(1..=100);

pub(crate) static HOOK: Table<GroupHook> = Table {
    header: "[[group.hook]]",
    rows: &[
        Key::new(
            "on",
            List(&OneOf(HookState::keywords)),
            "The command runs when the node enters one of these states.",
        )
        .required()
        .diff_with(|hook, key| {
            key.list_entry(&hook.on.iter().map(|state| state.as_str()).collect::<Vec<_>>())
        }),
        Key::new("command", COMMAND, "A program and its arguments.")
            .details(
                "It runs without a shell. The environment has `STEADFAST_GROUP`, `STEADFAST_NODE` and \
                 `STEADFAST_STATE`.",
            )
            .required()
            .bind(field!(command)),
        Key::new("user", Plain(Kind::User), "The user that the command runs as.")
            .details("The command has that user's primary group.")
            .defaults_to("root")
            .bind(field!(user)),
        Key::new("nodes", Names, "The only nodes on which the command runs.")
            .defaults_to("all nodes")
            .diff_with(|hook, key| key.list_entry(&hook.nodes)),
        Key::new("timeout", DURATION, "The time after which the command is killed, such as \"30s\".")
            .defaults_to("`\"30s\"`")
            .bind(field!(timeout_ms)),
    ],
};

pub(crate) static CHECK: Table<CheckSpec> = Table {
    header: "[[check]]",
    rows: &[
        Key::new("name", Text, "The name of the check and of its attribute.").required().without_diff(),
        Key::new("command", COMMAND, "A program and its arguments; exit code 0 is a success.")
            .details("It runs without a shell.")
            .bind(field!(command)),
        Key::new(
            "interface",
            Plain(Kind::Interface),
            "A network interface that must be up and have a carrier.",
        )
        .details("Requires protocol 3.")
        .diff_with(|check, key| match &check.builtin {
            Some(BuiltinCheck::Interface(name)) => key.quoted_entry(Some(name)),
            _ => Entries::new(),
        }),
        Key::new("process", Plain(Kind::Text), "The name of a process that must be running.")
            .details(
                "It must be exactly as `ps -e` shows it; the kernel keeps the first 15 bytes of a name. \
                 Requires protocol 3.",
            )
            .diff_with(|check, key| match &check.builtin {
                Some(BuiltinCheck::Process(name)) => key.quoted_entry(Some(name)),
                _ => Entries::new(),
            }),
        Key::new("user", Plain(Kind::User), "The user that the command runs as.")
            .details("The command has that user's primary group.")
            .defaults_to("root")
            .requires_protocol(3)
            .bind(field!(user)),
        Key::new("nodes", Names, "The only nodes on which the check runs.")
            .details("On other nodes the attribute is not set.")
            .defaults_to("all nodes")
            .requires_protocol(3)
            .diff_with(|check, key| key.list_entry(&check.nodes)),
        Key::new("interval", DURATION, "The delay between two runs, such as \"5s\".")
            .defaults_to("`\"5s\"`; `\"1s\"` without `command`")
            .bind(field!(interval_ms)),
        Key::new("timeout", DURATION, "The time after which a run has failed, such as \"10s\".")
            .defaults_to("`\"10s\"`")
            .bind(field!(timeout_ms)),
        Key::new("fall", RUN_COUNT, "Consecutive failures after which the result is `failed`.")
            .details("The first run always sets the result.")
            .defaults_to("1")
            .bind(field!(fall)),
        Key::new("rise", RUN_COUNT, "Consecutive successes after which the result is `ok`.")
            .defaults_to("1")
            .bind(field!(rise)),
    ],
};

pub(crate) static NOTIFY: Table<NotifySpec> = Table {
    header: "[[notify]]",
    rows: &[
        Key::new("name", Text, "The recipient's name.").required().without_diff(),
        Key::new("command", COMMAND, "A program and its arguments; it receives the event as JSON.")
            .details("It runs as the daemon's user, without a shell.")
            .diff_with(|to, key| match &to.channel {
                Channel::Command(command) => key.list_entry(command),
                _ => Entries::new(),
            }),
        Key::new("mail", Plain(Kind::Texts), "Email addresses.")
            .details("Each node needs `/usr/sbin/sendmail`, for example from `msmtp-mta` or `postfix`.")
            .diff_with(|to, key| match &to.channel {
                Channel::Mail(addresses) => key.list_entry(addresses),
                _ => Entries::new(),
            }),
        Key::new("webhook", TextOrSecret, "A URL to which notifications are posted as JSON.")
            .details("Each node needs `/usr/bin/curl`.")
            .diff_with(|to, key| match &to.channel {
                Channel::Webhook(url) => key.quoted_entry(Some(url)),
                Channel::ExtendedWebhook(webhook) => key.raw_entry(Some(&webhook.url)),
                Channel::Command(_) | Channel::Mail(_) => Entries::new(),
            }),
        Key::new("format", OneOf(WebhookFormat::keywords), "The format of the webhook.")
            .details("[Formats](notifications.md#webhooks) other than `event` require protocol 3.")
            .defaults_to("`\"event\"`")
            .diff_with(|to, key| {
                key.quoted_entry(extended_webhook(to).map(|webhook| webhook.format.as_str()))
            }),
        Key::new("headers", Map(&TextOrSecret), "Additional HTTP headers of the webhook.")
            .details("At most 16. Requires protocol 3.")
            .diff_with(|to, key| {
                let headers = extended_webhook(to).into_iter().flat_map(|webhook| &webhook.headers);
                headers.map(|(name, value)| (format!("{}.{name}", key.name), value.to_string())).collect()
            }),
        Key::new("routing_key", TextOrSecret, "The integration key for the format `pagerduty`.")
            .details("That format requires it.")
            .diff_with(|to, key| {
                key.raw_entry(extended_webhook(to).and_then(|webhook| webhook.routing_key.as_ref()))
            }),
        Key::new("proxy", TextOrSecret, "The URL of an HTTP proxy for the webhook.")
            .details("Requires protocol 3.")
            .diff_with(|to, key| {
                key.raw_entry(extended_webhook(to).and_then(|webhook| webhook.proxy.as_ref()))
            }),
        Key::new("level", OneOf(|| LEVELS.to_vec()), "The lowest level that is sent.")
            .defaults_to("`\"warning\"`, unless `events` is set")
            .diff_with(|to, key| key.quoted_entry(to.level.as_ref())),
        Key::new("events", List(&Plain(EVENT_ID)), "The IDs of events that are sent.")
            .details("They are sent regardless of their level.")
            .defaults_to("`[20901]`, unless `level` is set or the format is `alertmanager` or `pagerduty`")
            .diff_with(|to, key| key.raw_entry(Some(format!("{:?}", to.events)))),
        Key::new("groups", Names, "Send only events about these groups.")
            .details("Incidents also include the loss of quorum.")
            .defaults_to("no restriction")
            .diff_with(|to, key| key.raw_entry(Some(quoted_list(&to.groups)))),
    ],
};

fn extended_webhook(recipient: &NotifySpec) -> Option<&WebhookSpec> {
    let Channel::ExtendedWebhook(webhook) = &recipient.channel else { return None };
    Some(webhook)
}
