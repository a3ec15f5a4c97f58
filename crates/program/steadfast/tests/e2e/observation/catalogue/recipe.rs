//! Reads a section of docs/recipes.md, with the addresses and the unit directory of the hosts.

use lab::Init;

const MANUAL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/recipes.md");

#[derive(Default)]
pub(super) struct Recipe {
    /// The Debian packages.
    pub(super) packages: Vec<String>,
    pub(super) each_node: String,
    pub(super) first_node: String,
    /// The arguments of `steadfast adopt`, unless the recipe has its own groups.
    pub(super) adopt: Option<String>,
    pub(super) groups: String,
    pub(super) client: String,
}

pub(super) fn list_headings() -> Vec<String> {
    let manual = std::fs::read_to_string(MANUAL).unwrap();
    manual.lines().filter_map(|line| line.strip_prefix("## ")).map(str::to_owned).collect()
}

impl Recipe {
    pub(super) fn read(heading: &str) -> Self {
        let manual = std::fs::read_to_string(MANUAL).unwrap();
        let manual = manual.replace("10.0.", "10.99.").replace("/etc/systemd/system", Init::UNITS);
        let section =
            manual.split("\n## ").find(|it| it.starts_with(&format!("{heading}\n"))).expect(heading);
        let block = |language: &str| section.split(&format!("```{language}\n")).nth(1)?.split("```").next();
        let mut recipe = Self { groups: block("toml").unwrap_or_default().to_owned(), ..Self::default() };
        let mut script = &mut recipe.each_node;
        for line in block("sh").unwrap().lines() {
            match line {
                "# On the first node" => script = &mut recipe.first_node,
                "# On a client" => script = &mut recipe.client,
                _ if let Some(names) = line.strip_prefix("apt-get install ") => {
                    recipe.packages = names.split(' ').map(str::to_owned).collect();
                }
                _ if let Some(command) = line.strip_prefix("steadfast ") => {
                    recipe.adopt = Some(command.trim_end_matches(" >> cluster.toml").to_owned());
                }
                _ => *script += &format!("{line}\n"),
            }
        }
        recipe
    }
}
