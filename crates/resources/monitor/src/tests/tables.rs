//! The monitor implements every built-in type of the catalogue.

use crate::types::Registry;

#[test]
fn every_built_in_type_is_registered_under_its_name() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let registry = Registry::for_this_machine();
    for entry in model::catalogue::types() {
        let kind = registry.find(&entry.name.parse().unwrap()).expect(entry.name);
        assert_eq!(runtime.block_on(kind.describe()).unwrap().name, entry.name);
    }
}
