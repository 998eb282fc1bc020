//! Java's JAAS file: `NAME { MODULE FLAG option="value"; };`, any number of times, with comments.

use quorate_config::connection::Jaas;

/// The login module in the section with this name; `None` if there is no such section.
pub(crate) fn section(text: &str, name: &str) -> Result<Option<Jaas>, String> {
    let mut chars = text.chars().peekable();
    // The name of the open section, and the text since the last brace.
    let (mut open, mut part) = (None, String::new());
    while let Some(c) = chars.next() {
        match (c, chars.peek()) {
            ('"' | '\'', _) => {
                part.push(c);
                while let Some(next) = chars.next() {
                    part.push(next);
                    match next {
                        '\\' => part.extend(chars.next()),
                        end if end == c => break,
                        _ => {}
                    }
                }
            }
            ('/', Some('/')) => while chars.next_if(|it| *it != '\n').is_some() {},
            ('/', Some('*')) => {
                chars.next();
                while chars.next().is_some_and(|it| it != '*' || chars.next_if_eq(&'/').is_none()) {
                }
                part.push(' ');
            }
            ('{', _) => open = Some(std::mem::take(&mut part)),
            ('}', _) => {
                let is_padding = |it: char| it.is_whitespace() || [';', '"'].contains(&it);
                if open.take().is_some_and(|it| it.trim_matches(is_padding) == name) {
                    return Jaas::parse(&part).map(Some).map_err(|why| why.to_string());
                }
                part.clear();
            }
            _ => part.push(c),
        }
    }
    match open {
        Some(_) => Err("a brace or a quotation mark is not closed".to_owned()),
        None => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::section;

    #[test]
    fn section_is_found_among_others_and_comments() {
        let text = "/* Client { Old required; }; **/ KafkaClient { A required password=\"}\"; };\n\
                    // it's for ZooKeeper\nClient {\n B required // the user\n password=\"a//b\\\"{\";\n};";
        let found = section(text, "Client").unwrap().unwrap();
        assert_eq!(found.module, "B");
        assert_eq!(found.option("password").unwrap().reveal(), "a//b\"{");
        assert!(section(text, "Server").unwrap().is_none());
    }

    #[test]
    fn errors_do_not_show_the_password() {
        for text in
            ["Client { B required password=\"hunter2; };", "Client { B password=hunter2; };"]
        {
            assert!(!section(text, "Client").unwrap_err().contains("hunter2"));
        }
    }
}
