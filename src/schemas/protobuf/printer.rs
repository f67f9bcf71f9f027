//! Prints a descriptor as `.proto` text. Records name their message by its position, so messages keep their order, including those that maps
//! and groups declare.

use std::collections::{BTreeSet, VecDeque};

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind,
    MessageDescriptor, Syntax, Value,
};

struct Printer {
    text: String,
    depth: usize,
    is_proto3: bool,
    /// Sort all whose order has no effect, and spell maps out. The result is only compared.
    normalizes: bool,
}

pub(super) fn print(file: &FileDescriptor, normalizes: bool) -> String {
    let mut out =
        Printer { text: String::new(), depth: 0, is_proto3: file.syntax() == Syntax::Proto3, normalizes };
    out.line(if out.is_proto3 { "syntax = \"proto3\";" } else { "syntax = \"proto2\";" });
    if !file.package_name().is_empty() {
        out.line(&format!("package {};", file.package_name()));
    }
    for import in out.ordered(file.dependencies(), |it| it.name().to_owned()) {
        let public = if file.public_dependencies().any(|it| it == import) { "public " } else { "" };
        out.line(&format!("import {public}{};", quote(import.name().as_bytes())));
    }
    out.options(&file.options());
    file.messages().for_each(|message| out.message(&format!("message {}", message.name()), &message));
    out.enums_and_extensions(file.enums().collect(), file.extensions().collect());
    for service in file.services() {
        out.open(&format!("service {}", service.name()), &service.options());
        for method in service.methods() {
            let [input, output] = [
                (method.is_client_streaming(), method.input()),
                (method.is_server_streaming(), method.output()),
            ]
            .map(|(is_stream, message)| {
                format!("({}.{})", if is_stream { "stream " } else { "" }, message.full_name())
            });
            out.open(&format!("rpc {}{input} returns {output}", method.name()), &method.options());
            out.close();
        }
        out.close();
    }
    out.text
}

impl Printer {
    fn ordered<T, K: Ord>(&self, items: impl IntoIterator<Item = T>, key: fn(&T) -> K) -> Vec<T> {
        let mut items = Vec::from_iter(items);
        if self.normalizes {
            items.sort_by_cached_key(key);
        }
        items
    }

    fn line(&mut self, line: &str) {
        self.text.extend([&*"  ".repeat(self.depth), line, "\n"]);
    }

    fn options(&mut self, options: &DynamicMessage) {
        assignments(options).iter().for_each(|option| self.line(&format!("option {option};")));
    }

    fn open(&mut self, head: &str, options: &DynamicMessage) {
        self.line(&format!("{}{head} {{", if self.depth == 0 { "\n" } else { "" }));
        self.depth += 1;
        self.options(options);
    }

    fn close(&mut self) {
        self.depth -= 1;
        self.line("}");
    }

    fn message(&mut self, head: &str, message: &MessageDescriptor) {
        self.open(head, &message.options());
        self.ranges(
            "reserved",
            message.reserved_ranges().map(|it| (it.start.into(), i64::from(it.end) - 1)).collect(),
        );
        self.reserved_names(message.reserved_names().collect());
        let declared = message
            .descriptor_proto()
            .field
            .iter()
            .filter_map(|it| message.get_field(it.number().cast_unsigned()));
        let (fields, mut nested) =
            (self.ordered(declared, FieldDescriptor::number), VecDeque::from_iter(message.child_messages()));
        let mut oneofs = BTreeSet::new();
        for field in fields {
            let oneof = field.containing_oneof().filter(|oneof| !oneof.is_synthetic());
            let members = match &oneof {
                Some(oneof) if !oneofs.insert(oneof.name().to_owned()) => continue,
                Some(oneof) => self.ordered(oneof.fields(), FieldDescriptor::number),
                None => vec![field],
            };
            let implied = Vec::from_iter(members.iter().map(|field| self.print_before(field, &mut nested)));
            oneof.iter().for_each(|oneof| self.open(&format!("oneof {}", oneof.name()), &oneof.options()));
            for (field, implied) in members.iter().zip(implied) {
                self.field(field.field_descriptor_proto(), &field.kind(), &field.options(), implied);
            }
            oneof.iter().for_each(|_| self.close());
        }
        nested.iter().for_each(|message| self.message(&format!("message {}", message.name()), message));
        self.ranges(
            "extensions",
            message.extension_ranges().map(|it| (it.start.into(), i64::from(it.end) - 1)).collect(),
        );
        self.enums_and_extensions(message.child_enums().collect(), message.child_extensions().collect());
        self.close();
    }

    /// If a field declares one of the `nested` messages, prints those before it, and returns it.
    fn print_before(
        &mut self,
        field: &FieldDescriptor,
        nested: &mut VecDeque<MessageDescriptor>,
    ) -> Option<MessageDescriptor> {
        let kind = (!self.normalizes && (field.is_map() || field.is_group())).then(|| field.kind())?;
        for message in nested.drain(..nested.iter().position(|it| Some(it) == kind.as_message())?) {
            self.message(&format!("message {}", message.name()), &message);
        }
        nested.pop_front()
    }

    fn field(
        &mut self,
        field: &FieldDescriptorProto,
        kind: &Kind,
        options: &DynamicMessage,
        implied: Option<MessageDescriptor>,
    ) {
        let label = match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if field.proto3_optional() || !self.is_proto3 && field.oneof_index.is_none() => {
                "optional "
            }
            Label::Optional => "",
        };
        let mut options = assignments(options);
        options.extend(field.default_value.as_ref().map(|value| match kind {
            Kind::String => format!("default = {}", quote(value.as_bytes())),
            Kind::Bytes => format!("default = \"{value}\""),
            _ => format!("default = {value}"),
        }));
        let json_name = field
            .json_name
            .as_ref()
            .filter(|name| field.extendee.is_none() && **name != camel_case(field.name()));
        options.extend(json_name.map(|name| format!("json_name = {}", quote(name.as_bytes()))));
        let (name, tail) = (field.name(), format!("= {}{}", field.number(), bracketed(&options)));
        let label = [label, if field.r#type() == Type::Group { "group " } else { "" }].concat();
        match implied {
            Some(entry) if entry.is_map_entry() => {
                let types = Vec::from_iter(entry.fields().map(|field| type_name(&field.kind())));
                self.line(&format!("map<{}> {name} {tail};", types.join(", ")));
            }
            Some(group) => self.message(&format!("{label}{} {tail}", group.name()), &group),
            None => self.line(&format!("{label}{} {name} {tail};", type_name(kind))),
        }
    }

    fn enums_and_extensions(&mut self, enums: Vec<EnumDescriptor>, extensions: Vec<ExtensionDescriptor>) {
        for each in self.ordered(enums, |it| it.name().to_owned()) {
            self.open(&format!("enum {}", each.name()), &each.options());
            self.ranges(
                "reserved",
                each.reserved_ranges().map(|it| ((*it.start()).into(), (*it.end()).into())).collect(),
            );
            self.reserved_names(each.reserved_names().collect());
            for value in
                each.enum_descriptor_proto().value.iter().filter_map(|it| each.get_value_by_name(it.name()))
            {
                self.line(&format!(
                    "{} = {}{};",
                    value.name(),
                    value.number(),
                    bracketed(&assignments(&value.options()))
                ));
            }
            self.close();
        }
        for each in self.ordered(extensions, |it| it.name().to_owned()) {
            self.line(&format!("extend .{} {{", each.containing_message().full_name()));
            self.depth += 1;
            self.field(each.field_descriptor_proto(), &each.kind(), &each.options(), None);
            self.close();
        }
    }

    fn ranges(&mut self, keyword: &str, ranges: Vec<(i64, i64)>) {
        for (first, last) in self.ordered(ranges, |&it| it) {
            self.line(&if first == last {
                format!("{keyword} {first};")
            } else {
                format!("{keyword} {first} to {last};")
            });
        }
    }

    fn reserved_names(&mut self, names: Vec<&str>) {
        self.ordered(names, |&it| it)
            .iter()
            .for_each(|name| self.line(&format!("reserved {};", quote(name.as_bytes()))));
    }
}

fn type_name(kind: &Kind) -> String {
    // `Debug` gives the keyword of a scalar, and otherwise the full name.
    format!("{}{kind:?}", if matches!(kind, Kind::Message(_) | Kind::Enum(_)) { "." } else { "" })
}

fn assignments(options: &DynamicMessage) -> Vec<String> {
    members(options, ("(", ")"), " = ")
}

/// Prints the fields of a message, once for each value. `brackets` enclose the name of an extension.
fn members(message: &DynamicMessage, (open, close): (&str, &str), separator: &str) -> Vec<String> {
    let fields = message.fields().map(|(field, value)| (field.name().to_owned(), field.kind(), value));
    let extensions = message
        .extensions()
        .map(|(field, value)| ([open, field.full_name(), close].concat(), field.kind(), value));
    let all = fields.chain(extensions);
    all.flat_map(|(name, kind, value)| {
        values(value, &kind).into_iter().map(move |text| [&name, separator, &text].concat())
    })
    .collect()
}

fn values(value: &Value, kind: &Kind) -> Vec<String> {
    match (value, kind) {
        (Value::List(items), _) => items.iter().flat_map(|item| values(item, kind)).collect(),
        (Value::Map(entries), Kind::Message(entry)) => {
            let kind = entry.map_entry_value_field().kind();
            let entries = entries.iter().map(|(key, value)| {
                format!("{{ key: {}, value: {} }}", Value::from(key.clone()), values(value, &kind).concat())
            });
            BTreeSet::from_iter(entries).into_iter().collect()
        }
        (Value::Message(message), _) => {
            vec![format!("{{ {} }}", members(message, ("[", "]"), ": ").join(", "))]
        }
        (Value::EnumNumber(number), Kind::Enum(names)) if let Some(value) = names.get_value(*number) => {
            vec![value.name().to_owned()]
        }
        _ => vec![value.to_string()],
    }
}

fn bracketed(options: &[String]) -> String {
    if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) }
}

fn quote(text: &[u8]) -> String {
    format!("\"{}\"", text.escape_ascii())
}

fn camel_case(name: &str) -> String {
    let pairs = [' '].into_iter().chain(name.chars()).zip(name.chars()).filter(|&(_, it)| it != '_');
    pairs.map(|(previous, it)| if previous == '_' { it.to_ascii_uppercase() } else { it }).collect()
}
