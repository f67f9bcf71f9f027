//! Parses `{:?}` output into a tree, so that the structures of two crates can be compared field by field, by name.

use crate::kafka::ErrorCode;

/// A printed value.
#[derive(Debug, PartialEq)]
pub(super) enum Tree {
    /// Fields by name.
    Structure(Vec<(String, Tree)>),
    /// Elements, or bytes.
    List(Vec<Tree>),
    /// Any other value; strings are in quotes.
    Leaf(String),
}

impl Tree {
    pub(super) fn parse(printed: &str) -> Self {
        let mut parser = Parser { rest: printed };
        let tree = parser.value();
        assert_eq!(parser.rest, "", "all of it is read");
        tree
    }

    /// Returns the path to the first difference between this crate's structure and the other crate's.
    pub(super) fn difference(&self, theirs: &Self) -> Option<String> {
        match (self, theirs) {
            (Self::Structure(ours), Self::Structure(theirs)) => {
                // Either crate may know later versions and their fields.
                let unknown = |fields: &[(String, Self)], others: &[(String, Self)]| {
                    fields
                        .iter()
                        .find(|(name, _)| others.iter().all(|(other, _)| name != other))
                        .map(|(name, _)| name.clone())
                };
                if let (Some(our_name), Some(their_name)) = (unknown(ours, theirs), unknown(theirs, ours)) {
                    return Some(format!(": {our_name} instead of {their_name}"));
                }
                ours.iter().find_map(|(name, ours)| {
                    let (_, theirs) = theirs.iter().find(|(their_name, _)| their_name == name)?;
                    ours.difference(theirs).map(|difference| format!(".{name}{difference}"))
                })
            }
            (Self::List(ours), Self::List(theirs)) if ours.len() == theirs.len() => {
                ours.iter().zip(theirs).enumerate().find_map(|(index, (ours, theirs))| {
                    Some(format!("[{index}]{}", ours.difference(theirs)?))
                })
            }
            _ if self == theirs || self.is_nothing() && theirs.is_nothing() => None,
            (Self::Leaf(ours), Self::Leaf(theirs)) if error_number(ours).as_ref() == Some(theirs) => None,
            _ => Some(format!(": {self:?} instead of {theirs:?}")),
        }
    }

    /// Returns whether the value is none or empty. A field that a version lacks is none in this crate and empty in the other; the byte
    /// comparison distinguishes the two where it matters.
    fn is_nothing(&self) -> bool {
        match self {
            Self::Leaf(leaf) => leaf == "None" || leaf == "\"\"",
            Self::List(elements) => elements.is_empty(),
            Self::Structure(_) => false,
        }
    }
}

fn error_number(name: &str) -> Option<String> {
    let code = ErrorCode::ALL.iter().find(|code| format!("{code:?}") == name)?;
    Some(code.number().to_string())
}

struct Parser<'a> {
    rest: &'a str,
}

impl Parser<'_> {
    fn value(&mut self) -> Tree {
        if self.skip("[") {
            return Tree::List(self.until("]", Self::value));
        }
        if self.skip("b\"") {
            return Tree::List(self.bytes());
        }
        if self.rest.starts_with('"') {
            return Tree::Leaf(self.text());
        }
        let end = self.rest.find([' ', ',', '(', ')', ']', '}']).unwrap_or(self.rest.len());
        let (name, rest) = self.rest.split_at(end);
        self.rest = rest;
        if self.skip(" {") {
            let mut fields = self.until("}", |parser| {
                let (name, rest) = parser.rest.split_once(": ").expect("a field has a name");
                parser.rest = rest;
                let value = if parser.skip("{}") { Tree::List(Vec::new()) } else { parser.value() };
                (name.trim_start_matches('_').to_owned(), value)
            });
            fields.retain(|(name, _)| name != "unknown_tagged_fields");
            return Tree::Structure(fields);
        }
        // `Some(…)` and newtypes are replaced by their contents.
        if self.skip("(") {
            return self.until(")", Self::value).pop().expect("something is in it");
        }
        // An id prints as a UUID in one crate and as bytes in the other.
        if name.len() == 36 && name.matches('-').count() == 4 {
            let digits = name.replace('-', "");
            let bytes =
                (0..16).map(|position| u8::from_str_radix(&digits[2 * position..][..2], 16).expect("a UUID"));
            return Tree::List(bytes.map(|byte| Tree::Leaf(byte.to_string())).collect());
        }
        Tree::Leaf(name.to_owned())
    }

    fn skip(&mut self, token: &str) -> bool {
        let rest = self.rest.strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn until<T>(&mut self, end: &str, element: impl Fn(&mut Self) -> T) -> Vec<T> {
        let mut elements = Vec::new();
        loop {
            self.rest = self.rest.trim_start_matches([' ', ',']);
            if self.skip(end) {
                return elements;
            }
            elements.push(element(self));
        }
    }

    fn text(&mut self) -> String {
        let mut escaped = false;
        let end = self.rest[1..].find(|envelope| {
            let ends = envelope == '"' && !escaped;
            escaped = envelope == '\\' && !escaped;
            ends
        });
        let (text, rest) = self.rest.split_at(end.expect("a text ends") + 2);
        self.rest = rest;
        text.to_owned()
    }

    fn bytes(&mut self) -> Vec<Tree> {
        let mut bytes = Vec::new();
        let mut letters = self.rest.bytes();
        loop {
            let byte = match letters.next().expect("bytes end") {
                b'"' => break,
                b'\\' => match letters.next().expect("an escape") {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    b'0' => 0,
                    b'x' => {
                        let digits =
                            [letters.next(), letters.next()].map(|digit| char::from(digit.expect("a digit")));
                        digits
                            .iter()
                            .fold(0, |byte, digit| byte << 4 | digit.to_digit(16).expect("a digit") as u8)
                    }
                    envelope => envelope,
                },
                envelope => envelope,
            };
            bytes.push(Tree::Leaf(byte.to_string()));
        }
        self.rest = &self.rest[self.rest.len() - letters.len()..];
        bytes
    }
}

#[test]
fn differences_are_found_by_name() {
    let ours = Tree::parse(
        r#"A { id: 7, code: OffsetOutOfRange, name: Some("a\"b"), parts: [B { bytes: [0, 34] }] }"#,
    );
    let same = r#"A { id: Id(7), code: 1, name: Name("a\"b"), parts: [B { bytes: b"\0\"" }], unknown_tagged_fields: {} }"#;
    assert_eq!(ours.difference(&Tree::parse(same)), None);
    let other = Tree::parse(&same.replace(r"\0\", r"\x01\"));
    assert_eq!(ours.difference(&other).unwrap(), r#".parts[0].bytes[0]: Leaf("0") instead of Leaf("1")"#);
    let other = Tree::parse(&same.replace("id:", "number:"));
    assert_eq!(ours.difference(&other).unwrap(), ": id instead of number");
}
