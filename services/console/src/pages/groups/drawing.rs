//! Draws a subtopology as SVG. Records flow downwards: each node is below all nodes that send to it.
//!
//! Clients describe the graph, so it may have cycles and successors that do not exist.

use std::collections::{BTreeMap, BTreeSet};

use admin::groups::topology::{Node, NodeType};
use protocol::{CollectMap, Str};

use crate::prelude::*;

pub(super) const STYLE: &str = "/assets/topology.css";

const NODES_MAX: usize = 100;
const EDGES_MAX: usize = 400;
/// Sizes in pixels.
const WIDTH: usize = 256;
const HEIGHT: usize = 52;
const GAP: usize = 30;
/// The number of characters that fit into `WIDTH`.
const LABEL_CHARS_MAX: usize = 31;

/// The indexes of a sender and a receiver.
type Edges = BTreeSet<(usize, usize)>;
/// The upper left corner of a node.
type Corner = (usize, usize);

pub(super) fn render(nodes: &[Node]) -> Markup {
    let edges = edges(nodes);
    if nodes.len() > NODES_MAX || edges.len() > EDGES_MAX {
        return widgets::empty("This subtopology is too large to draw. The table lists its nodes.");
    }
    let corners = corners(nodes.len(), &edges);
    let width = corners.iter().map(|(x, _)| x + WIDTH + 1).max().unwrap_or(0);
    let height = corners.iter().map(|(_, y)| y + HEIGHT + 1).max().unwrap_or(0);
    html! {
        div.scroll tabindex="0" role="group" aria-label="Drawing" {
            svg width=(width) height=(height) role="img" aria-label="The nodes that the table below lists" {
                @for (from, to) in &edges { path d=(arrow(corners[*from], corners[*to])) {} }
                @for (node, corner) in nodes.iter().zip(&corners) { (shape(node, *corner)) }
            }
        }
    }
}

fn edges(nodes: &[Node]) -> Edges {
    let indexes: BTreeMap<&Str, usize> = nodes.iter().map(|node| &node.name).zip(0..).collect_map();
    let mut edges = Edges::new();
    for (from, node) in nodes.iter().enumerate() {
        edges.extend(node.successors.iter().filter_map(|name| Some((from, *indexes.get(name)?))));
    }
    edges
}

/// Divides the nodes into rows. Within a row, they follow the order of their senders, so that few arrows cross.
fn rows(count: usize, edges: &Edges) -> Vec<Vec<usize>> {
    let (mut left, mut rows) = (BTreeSet::from_iter(0..count), Vec::<Vec<usize>>::new());
    while let Some(first) = left.first().copied() {
        let waiting = edges.iter().filter(|(from, _)| left.contains(from)).map(|(_, to)| *to).collect();
        let mut row: Vec<usize> = left.difference(&waiting).copied().collect();
        if row.is_empty() {
            row.push(first); // Breaks a cycle.
        }
        row.sort_by_cached_key(|to| rows.last()?.iter().position(|from| edges.contains(&(*from, *to))));
        left.retain(|node| !row.contains(node));
        rows.push(row);
    }
    rows
}

/// Places each node below its senders, or further right if another node or a passing arrow is there.
fn corners(count: usize, edges: &Edges) -> Vec<Corner> {
    let mut corners: BTreeMap<usize, Corner> = BTreeMap::new();
    for (level, row) in rows(count, edges).into_iter().enumerate() {
        let passing = edges.iter().filter(|(_, to)| !corners.contains_key(to) && !row.contains(to));
        let mut taken: BTreeSet<usize> = passing.filter_map(|(from, _)| Some(corners.get(from)?.0)).collect();
        for node in row {
            let senders =
                edges.iter().filter(|(_, to)| *to == node).filter_map(|(from, _)| corners.get(from));
            let mut x = senders.map(|(x, _)| *x).min().unwrap_or(1);
            while !taken.insert(x) {
                x += WIDTH + GAP;
            }
            corners.insert(node, (x, 1 + level * (HEIGHT + GAP)));
        }
    }
    corners.into_values().collect()
}

/// Runs down the sender's column, and crosses to the receiver in the gap above it.
fn arrow(from: Corner, to: Corner) -> String {
    let (crossing, tip) = (to.1.saturating_sub(GAP / 2), to.1 - 1);
    format!(
        "M{} {}V{crossing}H{}V{tip}m-4 -6l4 6l4 -6",
        from.0 + WIDTH / 2,
        from.1 + HEIGHT,
        to.0 + WIDTH / 2
    )
}

fn shape(node: &Node, (x, y): Corner) -> Markup {
    let list = |names: &[Str]| names.iter().map(Str::as_str).collect::<Vec<_>>().join(", ");
    let (class, detail) = match node.kind {
        NodeType::Source => ("source", format!("reads {}", list(&node.topics))),
        NodeType::Sink if node.topics.is_empty() => ("sink", "selects a topic for each record".to_owned()),
        NodeType::Sink => ("sink", format!("writes {}", list(&node.topics))),
        NodeType::Processor if node.stores.is_empty() => ("processor", "processor".to_owned()),
        NodeType::Processor => ("stateful", format!("uses store {}", list(&node.stores))),
    };
    html! {
        g class=(class) transform={ "translate(" (x) " " (y) ")" } {
            rect width=(WIDTH) height=(HEIGHT) rx="8" {}
            text.name x="13" y="22" { (label(&node.name)) }
            text x="13" y="40" { (label(&detail)) }
        }
    }
}

/// Shortens a text in the middle, because generated names differ at their end.
fn label(text: &str) -> String {
    let mut chars: Vec<char> = text.replace(widgets::is_invisible, "\u{fffd}").chars().collect();
    if chars.len() > LABEL_CHARS_MAX {
        let middle = LABEL_CHARS_MAX / 2..chars.len() - LABEL_CHARS_MAX / 2;
        chars.splice(middle, ['…']);
    }
    chars.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_below_all_its_senders_and_beside_passing_arrows() {
        let edges = Edges::from([(2, 1), (1, 0), (2, 0)]);
        assert_eq!(rows(3, &edges), [[2], [1], [0]]);
        let corners = corners(3, &edges);
        assert!(corners[0].0 == corners[2].0 && corners[1].0 > corners[2].0 + WIDTH, "{corners:?}");
    }

    #[test]
    fn every_node_of_a_cycle_gets_its_own_place() {
        let corners = corners(3, &Edges::from([(0, 1), (1, 2), (2, 0), (1, 1)]));
        assert_eq!(BTreeSet::from_iter(corners).len(), 3);
    }
}
