//! The parameters `settings` and `pg_hba`.

use super::files::setting_name;
use model::desired::PostgresqlSetting;

/// Marks the records of `pg_hba` in the text of a [`UserConfig`], where the server reads them as comments.
const HBA_PREFIX: &str = "#pg_hba ";

/// The parameters `settings` and `pg_hba`, in the syntax of `postgresql.conf`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct UserConfig(pub(super) String);

impl UserConfig {
    pub(super) fn new(settings: &[PostgresqlSetting], hba: &[String]) -> Self {
        let settings =
            settings.iter().map(|setting| format!("{} = {}\n", setting.name, quote_value(&setting.value)));
        Self(settings.chain(hba.iter().map(|record| format!("{HBA_PREFIX}{record}\n"))).collect())
    }

    /// The records of `pg_hba`.
    pub(super) fn access_rules(&self) -> impl Iterator<Item = &str> {
        self.0.lines().filter_map(|line| line.strip_prefix(HBA_PREFIX))
    }

    /// These settings, with the access rules of `other`.
    pub(super) fn with_rules_of(&self, other: &Self) -> Self {
        let settings = self.0.split_inclusive('\n').filter(|line| !line.starts_with(HBA_PREFIX));
        let rules = other.0.split_inclusive('\n').filter(|line| line.starts_with(HBA_PREFIX));
        Self(settings.chain(rules).collect())
    }

    pub(super) fn has_setting(&self, name: &str) -> bool {
        self.0.lines().any(|line| setting_name(line) == name)
    }

    /// The last value of a numeric setting.
    pub(super) fn number(&self, name: &str) -> Option<u64> {
        self.0.lines().rfind(|line| setting_name(line) == name)?.split('\'').nth(1)?.parse().ok()
    }

    pub(super) fn fingerprint(&self) -> String {
        blake3::hash(self.0.as_bytes()).to_hex()[..16].to_owned()
    }
}

/// Quotes a value for `postgresql.conf`.
pub(super) fn quote_value(value: &str) -> String {
    format!("'{}'", value.replace('\\', "\\\\").replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_cannot_escape_their_quotes() {
        let setting = PostgresqlSetting { name: "a.b".to_owned(), value: "x\\' fsync = 'off".to_owned() };
        let config = UserConfig::new(&[setting], &["host all all all md5".to_owned()]);
        assert_eq!(config.0, "a.b = 'x\\\\'' fsync = ''off'\n#pg_hba host all all all md5\n");
    }

    #[test]
    fn earlier_settings_are_combined_with_the_current_access_rules() {
        let config =
            |setting: &str, rule: &str| UserConfig::new(&[setting.parse().unwrap()], &[rule.to_owned()]);
        let (earlier, current) = (config("work_mem = 1MB", "accept"), config("work_mem = 2MB", "reject"));
        assert_eq!(earlier.with_rules_of(&current), config("work_mem = 1MB", "reject"));
        assert_eq!(current.with_rules_of(&current), current);
    }
}
