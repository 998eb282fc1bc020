//! Puts all mutants into the sources at once, so that one build is enough.
//!
//! A function gets a copy of its body for each mutant that edits it. An environment variable chooses the copy.
use super::list::{Edit, LISTS, Mutant};
use std::collections::BTreeMap;
use std::ops::Range;

/// Names the fault of a process, and of those that it starts. Without it, the fixed code runs.
pub const VARIABLE: &str = "QUORATE_MUTANT";

/// The text of a file below `crates`, with the switches for these mutants. Fails if an edit does not fit.
pub fn add(file: &str, source: &str, mutants: &[Mutant]) -> Result<String, String> {
    let bodies = bodies(source);
    let mut copies: BTreeMap<usize, BTreeMap<&str, String>> = BTreeMap::new();
    for Mutant { fault, edits, .. } in mutants {
        for Edit { fixed, faulty, .. } in edits.iter().filter(|it| it.file == file) {
            let unfit = |why| format!("{fault}: `{fixed}` {why} in {file}. Adapt it in {LISTS}");
            let [(at, _)] = source.match_indices(fixed).collect::<Vec<_>>()[..] else {
                return Err(unfit("does not occur exactly once"));
            };
            let index = bodies.iter().position(|it| it.contains(&at));
            let index = index.ok_or_else(|| unfit("is not in the body of a function"))?;
            if source[..bodies[index].start]
                .lines()
                .last()
                .is_some_and(|it| it.contains("-> impl Fn"))
            {
                return Err(unfit("is in a function that returns a closure"));
            }
            let copy = copies.entry(index).or_default().entry(fault);
            let copy = copy.or_insert_with(|| source[bodies[index].clone()].to_owned());
            if copy.matches(fixed).count() != 1 {
                return Err(unfit("conflicts with an earlier edit"));
            }
            *copy = copy.replace(fixed, faulty);
        }
    }
    let mut text = source.to_owned();
    for (index, copies) in copies.into_iter().rev() {
        let body = bodies[index].clone();
        text.replace_range(body.clone(), &switch(&source[body], &copies));
    }
    Ok(text)
}

fn switch(fixed: &str, copies: &BTreeMap<&str, String>) -> String {
    // The edits of a mutant leave names unused (issue 15).
    let arm = |(fault, body)| format!("#[allow(unused)] {fault:?} => {{\n{body}}}\n");
    format!(
        "static CHOSEN_FAULT: std::sync::OnceLock<String> = std::sync::OnceLock::new();\n\
         match CHOSEN_FAULT.get_or_init(|| std::env::var({VARIABLE:?}).unwrap_or_default()).as_str() {{\n\
         {}_ => {{\n{fixed}}}\n}}\n",
        copies.iter().map(arm).collect::<String>()
    )
}

/// The bytes between the braces of each outermost function. This relies on the layout of rustfmt.
fn bodies(source: &str) -> Vec<Range<usize>> {
    let mut lines = source.split_inclusive('\n').scan(0, |end, line| {
        *end += line.len();
        Some((*end - line.len()..*end, line.trim_end()))
    });
    let begins_function = |line: &str| {
        line.split_whitespace().find(|it| !it.starts_with("pub") && *it != "async") == Some("fn")
    };
    let mut bodies = Vec::new();
    while let Some(first) = lines.find(|it| begins_function(it.1)) {
        let closing = format!("{}}}", " ".repeat(first.1.len() - first.1.trim_start().len()));
        let mut signature = std::iter::once(first).chain(&mut lines);
        if let Some((open, line)) = signature.find(|it| it.1.ends_with(['{', '}', ';']))
            && line.ends_with('{')
            && let Some((close, _)) = lines.find(|it| it.1 == closing)
        {
            bodies.push(open.end..close.start);
        }
    }
    bodies
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutants::list::parse;

    const SOURCE: &str = "const MAX: u8 = 9;\ntrait A {\n    fn a();\n    async fn b(\n    ) {\n        \
                          one(two)\n    }\n}\npub(crate) fn c() {\n    three()\n}\n";

    fn with(edits: &str) -> Result<String, String> {
        add("f", SOURCE, &parse(&format!("fault x\ntest t\nfile f\n{edits}"))?)
    }

    #[test]
    fn edited_function_keeps_its_fixed_body() {
        let text = with("- one\n+ 1\n- two\n+ 2").unwrap();
        assert!(
            text.contains("\"x\" => {\n        1(2)\n}\n_ => {\n        one(two)\n}"),
            "{text}"
        );
        assert!(text.ends_with("pub(crate) fn c() {\n    three()\n}\n"), "{text}");
    }

    #[test]
    fn unclear_edits_are_errors() {
        assert!(with("- three\n+ 3").is_ok());
        for edits in ["- four\n+", "- e(\n+", "- MAX\n+", "- one(t\n+\n- two\n+"] {
            assert!(with(edits).is_err(), "{edits}");
        }
        let mutants = parse("fault x\ntest t\nfile f\n- one\n+ 1").unwrap();
        assert!(add("f", "fn a() -> impl Fn() {\n    one\n}\n", &mutants).is_err());
    }
}
