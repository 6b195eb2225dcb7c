//! Follows the types of a schema through an expression, for the fields that it only selects, renames or keeps.
//!
//! A struct lists only the fields whose types are known. The values decide the columns of the others.

use jaq_core::ops::Math;

use super::Expression;
use super::compiler::{Node, Operation};
use crate::{COLUMNS_MAX, Column, Type, Value};

/// An expression can double a type at each step.
const SIZE_MAX: usize = 4 * COLUMNS_MAX;

impl Expression {
    /// The columns of the output that follow from those of the input.
    pub fn output_columns(&self, input: &[Column]) -> Vec<Column> {
        let input = Type::Struct(input.to_vec());
        match (size(&input) <= SIZE_MAX).then(|| output(&self.root, &input)).flatten() {
            Some(Type::Struct(columns)) => columns,
            _ => Vec::new(),
        }
    }

    /// Whether it selects this field of its input by name.
    pub fn reads_field(&self, name: &str) -> bool {
        reads(&self.root, name)
    }
}

fn size(kind: &Type) -> usize {
    kind.children().iter().map(|column| 1 + column.name.len() / 256 + size(&column.kind)).sum()
}

fn constant_name(node: &Node) -> Option<&str> {
    if let Node::Constant(value) = node { value.as_str() } else { None }
}

fn is_empty(node: &Node) -> bool {
    matches!(node, Node::All(nodes) if nodes.is_empty())
}

fn output(node: &Node, input: &Type) -> Option<Type> {
    match node {
        Node::Identity => Some(input.clone()),
        Node::Pipe(nodes) => output(&nodes[1], &output(&nodes[0], input)?),
        Node::Bind(_, nodes) => output(&nodes[1], input),
        Node::If(nodes) => common(&nodes[1..], input),
        Node::Alternative(nodes) => common(&nodes[..], input),
        Node::All(nodes) => common(nodes, input),
        Node::Try(body, None) | Node::First(body) => output(body, input),
        Node::Array(items) => output(items, input).map(Type::list),
        Node::Select { target, key, .. } => match (output(target, input)?, key.as_deref()) {
            (Type::Struct(columns), Some(key)) => {
                let name = constant_name(key)?;
                columns.into_iter().find(|column| column.name == name).map(|column| column.kind)
            }
            (Type::List(element), None | Some(Node::Constant(Value::Long(_)))) => Some(element.kind),
            _ => None,
        },
        Node::Apply(Operation::Object, entries) => with_entries(Vec::new(), entries, input),
        Node::Apply(Operation::Math(Math::Add), sides) => match (output(&sides[0], input)?, &sides[1]) {
            (Type::Struct(columns), Node::Apply(Operation::Object, entries)) => {
                with_entries(columns, entries, input)
            }
            _ => None,
        },
        Node::Update(nodes) => {
            let mut kind = input.clone();
            update(&nodes[0], &nodes[1], &mut kind).or_else(|| forget(&nodes[0], &mut kind))?;
            Some(kind)
        }
        _ => None,
    }
}

/// What the outputs of all branches have in common.
fn common(branches: &[Node], input: &Type) -> Option<Type> {
    let has_type = |node: &&Node| !is_empty(node) && !matches!(node, Node::Constant(Value::Null));
    let mut kinds = branches.iter().filter(has_type).map(|node| output(node, input));
    let first = kinds.next()??;
    kinds.try_fold(first, |known, other| intersection(known, &other?))
}

fn intersection(left: Type, right: &Type) -> Option<Type> {
    match (left, right) {
        (left, _) if left == *right => Some(left),
        (Type::Struct(columns), Type::Struct(others)) => {
            let shared = columns.into_iter().filter_map(|column| {
                let other = others.iter().find(|other| other.name == column.name)?;
                Some(Column::new(column.name, intersection(column.kind, &other.kind)?))
            });
            Some(shared.collect::<Vec<_>>()).filter(|shared| !shared.is_empty()).map(Type::Struct)
        }
        _ => None,
    }
}

fn with_entries(mut columns: Vec<Column>, entries: &[Node], input: &Type) -> Option<Type> {
    let mut total: usize = columns.iter().map(|column| size(&column.kind)).sum();
    for [key, value] in entries.as_chunks::<2>().0 {
        let name = constant_name(key)?;
        columns.retain(|column| column.name != name);
        let Some(kind) = output(value, input) else { continue };
        total += 1 + size(&kind);
        if total > SIZE_MAX {
            return None;
        }
        columns.push(Column::new(name, kind));
    }
    (!columns.is_empty()).then_some(Type::Struct(columns))
}

/// Follows `path |= change`. None if the type of the result is unknown.
fn update(path: &Node, change: &Node, kind: &mut Type) -> Option<()> {
    let mut names = Vec::new();
    leading_names(path, &mut names).then_some(())?;
    let total = size(kind);
    let field = names.iter().try_fold(kind, |kind, name| match kind {
        Type::Struct(columns) => columns.iter_mut().find(|it| it.name == *name).map(|it| &mut it.kind),
        _ => None,
    })?;
    let others = total - size(field);
    *field = output(change, field).filter(|it| others + size(it) <= SIZE_MAX)?;
    Some(())
}

/// Removes the fields that an assignment or `del` can change. None if nothing is known afterwards.
fn forget(paths: &Node, kind: &mut Type) -> Option<()> {
    if let Node::All(paths) = paths {
        return paths.iter().try_for_each(|path| forget(path, kind));
    }
    let mut names = Vec::new();
    leading_names(paths, &mut names);
    remove(kind, &names)
}

/// Collects the names with which a path starts, and returns whether they are the whole path.
fn leading_names<'n>(path: &'n Node, names: &mut Vec<&'n str>) -> bool {
    match path {
        Node::Identity => true,
        Node::Pipe(nodes) => nodes.iter().all(|node| leading_names(node, names)),
        Node::Select { target, key, .. } => {
            let is_whole = leading_names(target, names);
            let name = key.as_deref().and_then(constant_name).filter(|_| is_whole);
            names.extend(name);
            name.is_some()
        }
        _ => false,
    }
}

fn remove(kind: &mut Type, names: &[&str]) -> Option<()> {
    let Type::Struct(columns) = kind else { return None };
    let (name, rest) = names.split_first()?;
    columns.retain_mut(|column| column.name != *name || remove(&mut column.kind, rest).is_some());
    (!columns.is_empty()).then_some(())
}

fn reads(node: &Node, name: &str) -> bool {
    let any = |nodes: &[Node]| nodes.iter().any(|node| reads(node, name));
    match node {
        Node::Select { target, key: Some(key), .. } if matches!(**target, Node::Identity) => {
            constant_name(key) == Some(name)
        }
        Node::Select { target: inner, .. }
        | Node::Try(inner, _)
        | Node::First(inner)
        | Node::Array(inner) => reads(inner, name),
        Node::Pipe(nodes) => {
            reads(&nodes[0], name) || (super::only_filters(&nodes[0]) && reads(&nodes[1], name))
        }
        Node::All(nodes) | Node::Apply(_, nodes) => any(nodes),
        Node::Bind(_, nodes) | Node::Alternative(nodes) => any(&nodes[..]),
        Node::If(nodes) => any(&nodes[..]),
        Node::Update(nodes) if is_empty(&nodes[1]) || matches!(nodes[1], Node::Variable(..)) => {
            is_inside(&nodes[0], name)
        }
        Node::Update(nodes) => reads(&nodes[0], name),
        _ => false,
    }
}

fn is_inside(paths: &Node, name: &str) -> bool {
    match paths {
        Node::All(paths) => paths.iter().any(|path| is_inside(path, name)),
        Node::Select { target, .. } => reads(target, name),
        _ => reads(paths, name),
    }
}
