//! Checks the rules that every article must follow.
#![allow(clippy::disallowed_methods, reason = "this test reads the articles directory")]

use articles::{Article, all, explain, find, for_event};
use std::path::Path;

#[test]
fn every_article_file_is_valid_and_compiled_in() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("articles");
    let mut paths: Vec<_> = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    for (index, path) in paths.iter().enumerate() {
        let text = std::fs::read_to_string(path).unwrap();
        let article = Article::parse(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let number = article.id.strip_prefix("SF-").unwrap();
        let name = path.file_name().unwrap().to_str().unwrap();
        assert!(
            name.starts_with(&format!("{number}-")),
            "{name} must start with its article number {number}"
        );
        assert_eq!(all().get(index), Some(&article), "{name} is missing from `library.rs`, or out of order");
    }
    assert_eq!(all().len(), paths.len());
}

#[test]
fn symptoms_cause_and_resolution_are_complete_sentences() {
    for article in all() {
        assert!(!article.symptoms.is_empty() && !article.when.is_empty(), "{}", article.id);
        assert!(!article.title.ends_with('.'), "{}: a title must not end with a period", article.id);
        let texts = article.symptoms.iter().chain([&article.cause, &article.applies_to]);
        for text in texts {
            assert!(text.ends_with('.'), "{}: {text}", article.id);
        }
        assert!(!article.resolution.is_empty(), "{}", article.id);
        for step in &article.resolution {
            let has_command = step.run.is_some() || step.decide.is_some();
            assert!(
                step.text.ends_with(if has_command { ':' } else { '.' }),
                "{}: {}",
                article.id,
                step.text
            );
            assert!(step.run.is_none() || step.decide.is_none(), "{}: one command per step", article.id);
        }
    }
}

#[test]
fn articles_fit_eighty_columns_and_keep_commands_whole() {
    for article in all() {
        for line in explain(article).lines() {
            assert!(line.chars().count() <= 80, "{}: {line}", article.id);
            assert!(line.matches('`').count() % 2 == 0, "{}: a command is wrapped: {line}", article.id);
        }
    }
}

#[test]
fn article_is_found_by_id_microsoft_number_and_event() {
    for query in ["SF-0001", "sf-0001", "Q218922", "q218922", " KB218922 "] {
        assert_eq!(find(query).map(|article| article.id.as_str()), Some("SF-0001"), "{query}");
    }
    assert_eq!(find("SF-9999"), None);
    assert_eq!(find(""), None);
    assert_eq!(for_event(1058).next().map(|article| article.id.as_str()), Some("SF-0001"));
}

#[test]
fn rule_that_can_never_match_is_rejected() {
    let article = |when: &str| {
        format!(
            "id = 'a'\ntitle = 'a'\napplies_to = 'a'\nsymptoms = []\ncause = 'a'\nresolution = []\n[[when]]\n{when}"
        )
    };
    let assert_rejected = |when: &str, part: &str| {
        let error = Article::parse(&article(when)).unwrap_err().to_string();
        assert!(error.contains(part), "{when}: {error}");
    };
    assert!(
        Article::parse(&article("fact = 'event'\nis = { id = 1146 }\neach = ['monitor']\nquiet = '5m'"))
            .is_ok()
    );
    for endless in ["", "within = '1h'", "quiet = '1h'", "while = { fact = 'event' }"] {
        assert_rejected(&format!("fact = 'event'\n{endless}"), "must end with its cause");
    }
    assert_rejected("fact = 'alarm'\nwhile = { fact = 'node', same = ['state'] }", "has no field `state`");
    assert_rejected("fact = 'rumour'", "rumour");
    assert_rejected(
        "fact = 'finding'\nis = { clas = 'older' }",
        "has no field `clas`; valid fields: class, file",
    );
    assert_rejected("fact = 'event'\nis = { id = 1 }", "unknown event 1");
    assert_rejected("fact = 'alarm'\nis = { event = 1 }", "unknown event 1");
    assert_rejected("fact = 'event'\nis = { id = 1146 }\neach = ['mind']", "has no field `mind`");
    assert_rejected("fact = 'event'\nwithin = 'soon'", "invalid duration");
    assert_rejected("fact = 'event'\nafter = 1", "after");
}

#[test]
fn documentation_lists_all_articles() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/articles.md");
    let text = std::fs::read_to_string(&file).unwrap();
    let (before, _) = text.split_once("## List of articles\n").unwrap();
    let row = |article: &Article| {
        let microsoft = article.microsoft.as_deref().unwrap_or("–");
        let safe: Vec<String> = article
            .resolution
            .iter()
            .filter_map(|step| step.run.as_ref())
            .map(|run| format!("`{run}`"))
            .collect();
        let safe = if safe.is_empty() { "–".to_owned() } else { safe.join(", ") };
        format!("| {} | {microsoft} | {} | {safe} |\n", article.id, article.title)
    };
    let rows: String = all().iter().map(row).collect();
    let head = "| Article | Microsoft article | Problem | `--fix` runs |\n|---|---|---|---|\n";
    let expected = format!("{before}## List of articles\n\n{head}{rows}");
    test_support::golden::assert_current(file, &expected);
}
