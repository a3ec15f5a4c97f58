//! The built-in types describe themselves exactly as the tables that validate the cluster configuration do.

use crate::types::Registry;

#[test]
fn built_in_type_descriptions_match_configuration_tables() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let registry = Registry::for_this_machine();
    for table in declaration::types() {
        let Some(kind) = registry.find(&table.name.parse().unwrap()) else { continue };
        let described = runtime.block_on(kind.describe()).unwrap();
        assert_eq!((described.name.as_str(), described.summary.as_str()), (table.name, table.summary));
        let described: Vec<_> = described
            .parameters
            .iter()
            .map(|parameter| {
                (
                    parameter.name.as_str(),
                    parameter.required,
                    parameter.default.as_deref(),
                    parameter.summary.as_str(),
                )
            })
            .collect();
        let table: Vec<_> = table
            .parameters
            .iter()
            .map(|parameter| (parameter.name, parameter.required, parameter.default, parameter.description))
            .collect();
        assert_eq!(described, table);
    }
}
