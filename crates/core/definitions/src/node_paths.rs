//! Editing of a parsed definition by *paths*: keys and indexes with dots between them, such as `networks.0.mode`.

use serde_json::Value;

use crate::syntax::{Member, Node};

/// The node at a path.
pub(crate) fn node_at<'a>(node: &'a mut Node, path: &str) -> Option<&'a mut Node> {
    path.split_terminator('.')
        .try_fold(node, |parent, key| match parent {
            Node::Object(fields) => fields
                .iter_mut()
                .find(|it| it.key == key)
                .map(|it| &mut it.value),
            Node::List(items) => items.get_mut(key.parse::<usize>().ok()?),
            Node::Scalar(..) => None,
        })
}

/// The elements of the list at a path; none if there is no list.
pub(crate) fn elements_at<'a>(node: &'a mut Node, path: &str) -> &'a mut [Node] {
    match node_at(node, path) {
        Some(Node::List(items)) => items,
        _ => &mut [],
    }
}

/// Removes the field at a path, and returns it.
pub(crate) fn take_field(node: &mut Node, path: &str) -> Option<Member> {
    let (parent, key) = path.rsplit_once('.').unwrap_or(("", path));
    let Node::Object(fields) = node_at(node, parent)? else {
        return None;
    };
    let index = fields.iter().position(|it| it.key == key)?;
    Some(fields.remove(index))
}

/// Removes the field at a path if it has its default value.
pub(crate) fn remove_if_default(node: &mut Node, path: &str, default: &Value) {
    if let Some(Node::Scalar(value, _)) = node_at(node, path)
        && (*value == *default || (value.is_number() && value.as_f64() == default.as_f64()))
    {
        take_field(node, path);
    }
}

/// Sets the field at a path, and creates its parents. A parent of the wrong type stays, for the masters to refuse.
pub(crate) fn set_field(node: &mut Node, path: &str, value: Node, line: u64) {
    if path.is_empty() {
        *node = value;
    } else if let Node::Object(fields) = node {
        let (key, rest) = path.split_once('.').unwrap_or((path, ""));
        let index = fields
            .iter()
            .position(|it| it.key == key)
            .unwrap_or(fields.len());
        if index == fields.len() {
            fields.push(Member {
                key: key.to_owned(),
                line,
                value: Node::Object(Vec::new()),
            });
        }
        set_field(&mut fields[index].value, rest, value, line);
    }
}

/// Moves fields, each from the first path of its pair to the second.
pub(crate) fn move_fields(source: &mut Node, target: &mut Node, paths: &[(&str, &str)]) {
    for (from, to) in paths {
        if let Some(field) = take_field(source, from) {
            set_field(target, to, field.value, field.line);
        }
    }
}

/// The path of the first value that is not null, with a dot after each part.
pub(crate) fn path_of_first_value(node: &Node) -> Option<String> {
    match node {
        Node::Scalar(value, _) => (!value.is_null()).then(String::new),
        Node::List(items) => items
            .iter()
            .enumerate()
            .find_map(|(index, it)| Some(format!("{index}.{}", path_of_first_value(it)?))),
        Node::Object(fields) => fields
            .iter()
            .find_map(|it| Some(format!("{}.{}", it.key, path_of_first_value(&it.value)?))),
    }
}
