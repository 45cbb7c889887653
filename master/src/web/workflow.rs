//! The diagram of a workflow: one box for each job, to the right of those that it depends on. It is SVG, because the
//! pages allow no style attributes.

use maud::{Markup, html};

use super::fragments::{state_class, truncated};

/// The size of a box, in pixels.
const BOX_WIDTH: usize = 180;
const BOX_HEIGHT: usize = 46;
/// The size of a cell of the grid: a box, and the gap to the next one.
const CELL_WIDTH: usize = BOX_WIDTH + 56;
const CELL_HEIGHT: usize = BOX_HEIGHT + 18;
/// Room for the outline of a box.
const MARGIN: usize = 2;
/// The characters that fit into a box.
const NAME_CHARS_MAX: usize = 22;
const STATUS_CHARS_MAX: usize = 24;

/// One job of a workflow.
#[derive(Debug)]
pub(super) struct WorkflowNode<'a> {
    pub(super) id: &'a str,
    pub(super) dependencies: &'a [String],
    /// The name of the state of its run.
    pub(super) state: &'static str,
    /// Shown after the state.
    pub(super) detail: String,
    pub(super) link: String,
}

/// Draws `nodes`, which must be in the order of their dependencies. One job alone has no diagram.
pub(super) fn diagram(nodes: &[WorkflowNode<'_>], current: &str) -> Markup {
    let cells = layout(nodes);
    let width = cells.iter().map(|cell| cell.left()).max().unwrap_or(0) + BOX_WIDTH + MARGIN;
    let height = cells.iter().map(|cell| cell.top()).max().unwrap_or(0) + BOX_HEIGHT + MARGIN;
    // An edge may run in the gap below the last row.
    let height_with_edges = height + (CELL_HEIGHT - BOX_HEIGHT) / 2;
    html! {
        @if nodes.len() > 1 {
            h2 { "Workflow" }
            div.wide tabindex="0" role="region" aria-label="Workflow" {
                svg.workflow width=(width) height=(height_with_edges) {
                    defs { marker #arrow viewBox="0 0 6 6" refX="6" refY="3" markerWidth="6" markerHeight="6" orient="auto" { path d="M0 0L6 3L0 6z" {} } }
                    @for (node, cell) in nodes.iter().zip(&cells) {
                        @for parent in dependency_indexes(nodes, node) { path d=(edge_path(cells[parent], *cell)) marker-end="url(#arrow)" {} }
                    }
                    @for (node, cell) in nodes.iter().zip(&cells) { (node_box(node, *cell, node.id == current)) }
                }
            }
        }
    }
}

/// The position of a job's box in the grid.
#[derive(Debug, Clone, Copy)]
struct GridCell {
    column: usize,
    row: usize,
}

impl GridCell {
    fn left(self) -> usize {
        MARGIN + self.column * CELL_WIDTH
    }

    fn top(self) -> usize {
        MARGIN + self.row * CELL_HEIGHT
    }
}

/// The SVG path from the right side of one box to the left side of another.
fn edge_path(from: GridCell, to: GridCell) -> String {
    let start_x = from.left() + BOX_WIDTH;
    let start_y = from.top() + BOX_HEIGHT / 2;
    let end_x = to.left();
    let end_y = to.top() + BOX_HEIGHT / 2;
    let gap = CELL_WIDTH - BOX_WIDTH;
    // A curve across the gap between two columns, which begins at `x`.
    let curve = |x: usize, from_y: usize, to_y: usize| {
        let middle = x + gap / 2;
        format!("C{middle} {from_y} {middle} {to_y} {} {to_y}", x + gap)
    };
    if to.column == from.column + 1 {
        return format!("M{start_x} {start_y}{}", curve(start_x, start_y, end_y));
    }
    // An edge that passes columns runs between two rows, so that it crosses no box.
    let lane_y = start_y + CELL_HEIGHT / 2;
    let lane_end_x = end_x - gap;
    let into_lane = curve(start_x, start_y, lane_y);
    let out_of_lane = curve(lane_end_x, lane_y, end_y);
    format!("M{start_x} {start_y}{into_lane}H{lane_end_x}{out_of_lane}")
}

fn node_box(node: &WorkflowNode<'_>, cell: GridCell, is_current: bool) -> Markup {
    let x = cell.left();
    let y = cell.top();
    // A long id is cut at its beginning.
    let name = match node.id.char_indices().nth_back(NAME_CHARS_MAX) {
        Some((index, _)) => format!("…{}", &node.id[index + 1..]),
        None => node.id.to_owned(),
    };
    let status = format!("{} {}", node.state, node.detail);
    html! {
        a href=(node.link) class=(state_class(node.state)) aria-current=[is_current.then_some("true")] {
            title { (node.id) @if !node.dependencies.is_empty() { ", after " (node.dependencies.join(", ")) } ": " (status) }
            rect x=(x) y=(y) width=(BOX_WIDTH) height=(BOX_HEIGHT) rx="6" {}
            text.name x=(x + 10) y=(y + 19) { (name) }
            text x=(x + 10) y=(y + 36) { (truncated(&status, STATUS_CHARS_MAX)) }
        }
    }
}

/// The indexes of the earlier nodes that `node` depends on.
fn dependency_indexes<'a>(
    nodes: &'a [WorkflowNode<'_>],
    node: &'a WorkflowNode<'_>,
) -> impl Iterator<Item = usize> {
    let earlier = nodes
        .iter()
        .take_while(|other| other.id != node.id)
        .enumerate();
    earlier
        .filter(|(_, other)| node.dependencies.iter().any(|id| id == other.id))
        .map(|(index, _)| index)
}

/// The column and row of each node.
fn layout(nodes: &[WorkflowNode<'_>]) -> Vec<GridCell> {
    let mut cells: Vec<GridCell> = Vec::new();
    for node in nodes {
        let column = dependency_indexes(nodes, node)
            .map(|index| cells[index].column + 1)
            .max()
            .unwrap_or(0);
        let row = cells.iter().filter(|cell| cell.column == column).count();
        cells.push(GridCell { column, row });
    }
    cells
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_drawn_to_the_right_of_its_dependencies() {
        let dependencies: [Vec<String>; 4] = [
            vec![],
            vec!["a".into()],
            vec!["a".into()],
            vec!["a".into(), "c".into()],
        ];
        let node = |(id, dependencies): (&'static str, &'static Vec<String>)| WorkflowNode {
            id,
            dependencies,
            state: "",
            detail: String::new(),
            link: String::new(),
        };
        let nodes: Vec<_> = ["a", "b", "c", "d"]
            .into_iter()
            .zip(Box::leak(Box::new(dependencies)).iter())
            .map(node)
            .collect();
        let cells = Vec::from_iter(layout(&nodes).iter().map(|cell| (cell.column, cell.row)));
        assert_eq!(cells, [(0, 0), (1, 0), (1, 1), (2, 0)]);
        assert_eq!(diagram(&nodes, "a").0.matches("marker-end").count(), 4);
        assert_eq!(diagram(&nodes[..1], "a").0, "");
    }
}
