//! The syntax of `java.util.regex.Pattern`, in which brokers read the patterns of client metrics.
//!
//! Each function reads one part of a pattern, and returns `None` if Java refuses it. Nothing is recursive, because a user chooses
//! the depth.

use std::collections::BTreeSet;
use std::iter::{self, Peekable};
use std::str::Chars;

/// False if Java refuses this pattern. Only brokers can check the names of Unicode properties and characters, the length of a
/// lookbehind, and what follows the flag for comments.
pub(super) fn may_compile(text: &str) -> bool {
    let text = without_quotes(text);
    Reader { rest: text.chars().peekable(), names: BTreeSet::new() }.pattern().is_some()
}

/// Escapes each character between `\Q` and `\E` on its own.
fn without_quotes(text: &str) -> String {
    let (mut plain, mut rest, mut is_quoted) = (String::new(), text.chars().peekable(), false);
    while let Some(it) = rest.next() {
        match it {
            '\\' if rest.next_if_eq(if is_quoted { &'E' } else { &'Q' }).is_some() => {
                is_quoted = !is_quoted;
            }
            _ if is_quoted && it.is_ascii_punctuation() => plain.extend(['\\', it]),
            '\\' => plain.extend(iter::once(it).chain(rest.next())),
            _ => plain.push(it),
        }
    }
    plain
}

/// What an escape stands for.
enum Escape {
    /// One character, with its code if that is known.
    Character(Option<u32>),
    /// A set of characters, such as `\d`.
    Set,
    /// What is not allowed between `[` and `]`, such as `\b` and `\1`.
    Other,
}

/// What follows a `(`.
enum Opening {
    Group,
    Flags,
    Comments,
}

struct Reader<'a> {
    rest: Peekable<Chars<'a>>,
    /// The named groups so far.
    names: BTreeSet<String>,
}

impl Reader<'_> {
    fn pattern(&mut self) -> Option<()> {
        let (mut depth, mut may_repeat) = (0_usize, false);
        while let Some(it) = self.rest.next() {
            match it {
                '\\' => _ = self.escape()?,
                '[' => self.class()?,
                '(' => match self.opening()? {
                    Opening::Group => depth += 1,
                    Opening::Flags => {}
                    Opening::Comments => return Some(()),
                },
                ')' => depth = depth.checked_sub(1)?,
                '*' | '+' | '?' if !may_repeat => return None,
                '{' => self.count()?,
                _ => {}
            }
            if "*+?{".contains(it) {
                // Lazy or possessive.
                self.skip("?+");
            }
            may_repeat = !"*+?{(|".contains(it);
        }
        (depth == 0).then_some(())
    }

    fn opening(&mut self) -> Option<Opening> {
        if !self.skip("?") || self.skip(":=!>") {
            return Some(Opening::Group);
        }
        if self.skip("<") {
            let is_valid = self.skip("=!") || self.name().is_some_and(|it| self.names.insert(it));
            return is_valid.then_some(Opening::Group);
        }
        let is_flag = |it: &char| "cdimsuxU".contains(*it);
        if self.take(usize::MAX, is_flag).contains('x') {
            return Some(Opening::Comments);
        }
        if self.skip("-") {
            self.take(usize::MAX, is_flag);
        }
        match self.rest.next()? {
            ':' => Some(Opening::Group),
            ')' => Some(Opening::Flags),
            _ => None,
        }
    }

    /// The rest of `<name>`.
    fn name(&mut self) -> Option<String> {
        let name = self.take(usize::MAX, char::is_ascii_alphanumeric);
        (name.starts_with(char::is_alphabetic) && self.skip(">")).then_some(name)
    }

    /// The rest of `{1}`, `{1,}` or `{1,2}`.
    fn count(&mut self) -> Option<()> {
        let least: i32 = self.take(usize::MAX, char::is_ascii_digit).parse().ok()?;
        self.skip(",");
        let most = self.take(usize::MAX, char::is_ascii_digit);
        ((most.is_empty() || least <= most.parse().ok()?) && self.skip("}")).then_some(())
    }

    /// The rest of `[..]`, with the classes in it.
    fn class(&mut self) -> Option<()> {
        let (mut depth, mut is_first) = (1_usize, true);
        while depth > 0 {
            if is_first {
                self.skip("^");
            }
            let it = self.rest.next()?;
            match it {
                '[' => depth += 1,
                ']' if !is_first => depth -= 1,
                '&' if self.skip("&") => {
                    if is_first && self.skip("]&") {
                        return None;
                    }
                }
                _ => self.range(it)?,
            }
            is_first = it == '[';
        }
        Some(())
    }

    /// The rest of `a`, `a-z` or `\d` in a class.
    fn range(&mut self, first: char) -> Option<()> {
        let from = match self.member(first)? {
            Escape::Character(from) => from,
            Escape::Set => return Some(()),
            Escape::Other => return None,
        };
        if self.skip("-")
            && let Some(last) = self.rest.next_if(|it| !"[]".contains(*it))
        {
            let Escape::Character(to) = self.member(last)? else { return None };
            return (to.is_none() || from <= to).then_some(());
        }
        Some(())
    }

    fn member(&mut self, first: char) -> Option<Escape> {
        if first == '\\' { self.escape() } else { Some(Escape::Character(Some(first.into()))) }
    }

    /// What follows a backslash.
    fn escape(&mut self) -> Option<Escape> {
        let code = match self.rest.next()? {
            'd' | 'D' | 'h' | 'H' | 's' | 'S' | 'V' | 'w' | 'W' => return Some(Escape::Set),
            'p' | 'P' if self.skip("{") => return self.until_brace().map(|()| Escape::Set),
            'p' | 'P' => return self.skip("CLMNPSZ").then_some(Escape::Set),
            'N' if self.skip("{") => return self.until_brace().map(|()| Escape::Character(None)),
            'b' if self.rest.clone().take(3).eq("{g}".chars()) => {
                return self.until_brace().map(|()| Escape::Other);
            }
            '1'..='9' | 'A' | 'b' | 'B' | 'G' | 'R' | 'X' | 'z' | 'Z' => {
                return Some(Escape::Other);
            }
            'k' if self.skip("<") => {
                return self.name().filter(|it| self.names.contains(it)).map(|_| Escape::Other);
            }
            '0' => {
                let most = if *self.rest.peek()? <= '3' { 3 } else { 2 };
                u32::from_str_radix(&self.take(most, |it| it.is_digit(8)), 8).ok()?
            }
            'x' if self.skip("{") => {
                let digits = self.take(usize::MAX, char::is_ascii_hexdigit);
                let code = u32::from_str_radix(&digits, 16).ok();
                code.filter(|it| *it <= char::MAX.into() && self.skip("}"))?
            }
            'x' => self.hex(2)?,
            // Two of these may be the halves of one character.
            'u' => return Some(Escape::Character(char::from_u32(self.hex(4)?).map(u32::from))),
            'c' => u32::from(self.rest.next()?) ^ 64,
            'a' => 7,
            't' => 9,
            'n' => 10,
            'v' => 11,
            'f' => 12,
            'r' => 13,
            'e' => 27,
            it if it.is_ascii_alphabetic() => return None,
            it => it.into(),
        };
        Some(Escape::Character(Some(code)))
    }

    fn hex(&mut self, count: usize) -> Option<u32> {
        (0..count).try_fold(0, |sum, _| Some(16 * sum + self.rest.next()?.to_digit(16)?))
    }

    fn until_brace(&mut self) -> Option<()> {
        (!self.take(usize::MAX, |it| *it != '}').is_empty() && self.skip("}")).then_some(())
    }

    /// Skips the next character if it is one of these.
    fn skip(&mut self, any: &str) -> bool {
        self.rest.next_if(|it| any.contains(*it)).is_some()
    }

    fn take(&mut self, most: usize, fits: impl Fn(&char) -> bool) -> String {
        iter::from_fn(|| self.rest.next_if(&fits)).take(most).collect()
    }
}

/// The results are those of Java 17.
#[cfg(test)]
#[test]
fn patterns_are_judged_as_by_java() {
    let valid = r"a.*? \p{Alpha}+ \Q*(\E []] [^]a-] [a[b]&&[^c]] (?i)a (?<n>a)\k<n> \x{41}{2,} [\0101-\u0042] a*{2}";
    let invalid = r"* a** [&&] [] [[a] \y (?P<n>a) (?i)* \k<n> (?<n>)(?<n>) a{2,1} a{x} [z-a] [a-\d] [\b] \xg ( ) \";
    for (patterns, expected) in [(valid, true), (invalid, false)] {
        patterns.split(' ').for_each(|it| assert_eq!(may_compile(it), expected, "{it}"));
    }
}
