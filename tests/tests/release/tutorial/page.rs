//! Reads the code blocks of a page, and compares the output of a command with the output that the page shows.
//!
//! A `text` block after an `sh` block is its standard output. The order of lines, the order in comma-separated lists
//! and the width of columns do not matter. The opening fence of the output may have these options:
//! - `ignore=A,B`: the columns A and B differ between runs;
//! - `repeat`: the commands change nothing, and run again until they print this output;
//! - `fails`: a command fails, and the output includes standard error.
//!
//! A block of any language with the option `file=NAME` is saved under that name.

use tests::process::root;

pub(crate) struct Block {
    pub(crate) language: String,
    options: Vec<String>,
    pub(crate) text: String,
}

pub(crate) struct Step {
    pub(crate) commands: String,
    pub(crate) output: Option<Block>,
}

pub(crate) fn read(name: &str) -> String {
    std::fs::read_to_string(root().join("docs/start").join(name)).unwrap()
}

pub(crate) fn blocks(name: &str) -> Vec<Block> {
    parse(&read(name))
}

fn parse(page: &str) -> Vec<Block> {
    let mut blocks = Vec::new();
    for fenced in page.split("\n```").skip(1).step_by(2) {
        let (fence, text) = fenced.split_once('\n').unwrap();
        let mut words = fence.split_whitespace().map(str::to_owned);
        let language = words.next().expect("every block names its language");
        blocks.push(Block { language, options: words.collect(), text: format!("{text}\n") });
    }
    blocks
}

/// The `sh` blocks of a page with their outputs.
pub(crate) fn steps(name: &str) -> Vec<Step> {
    steps_of(&read(name))
}

/// The steps between a heading of the second level and the next heading of that level.
pub(crate) fn section(name: &str, heading: &str) -> Option<Vec<Step>> {
    let page = read(name);
    let text = page.split("\n## ").find(|text| text.lines().next() == Some(heading))?;
    Some(steps_of(text))
}

fn steps_of(text: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for block in parse(text) {
        if let Some(file) = block.options.iter().find_map(|option| option.strip_prefix("file=")) {
            steps.push(Step { commands: format!("cat > {file} <<'FILE'\n{}FILE", block.text), output: None });
        } else if block.language == "sh" {
            steps.push(Step { commands: block.text, output: None });
        } else if block.language == "text" {
            let step = steps.last_mut().expect("an output follows its commands");
            assert!(step.output.replace(block).is_none(), "two outputs for:\n{}", step.commands);
        }
    }
    steps
}

impl Block {
    pub(crate) fn is_repeated(&self) -> bool {
        self.options.iter().any(|option| option == "repeat")
    }

    pub(crate) fn fails(&self) -> bool {
        self.options.iter().any(|option| option == "fails")
    }

    pub(crate) fn matches(&self, output: &str) -> bool {
        self.rows(&self.text) == self.rows(output)
    }

    fn rows(&self, text: &str) -> Vec<Vec<String>> {
        let ignored = self.options.iter().find_map(|option| option.strip_prefix("ignore=")).unwrap_or("");
        let header: Vec<&str> = text.lines().next().unwrap_or("").split_whitespace().collect();
        let mut rows = Vec::new();
        for line in text.lines() {
            let mut row = Vec::new();
            for (column, cell) in line.split_whitespace().enumerate() {
                if ignored.split(',').any(|name| header.get(column) == Some(&name)) {
                    continue;
                }
                let mut items: Vec<&str> = cell.split(',').collect();
                items.sort_unstable();
                row.push(items.join(","));
            }
            rows.push(row);
        }
        rows.sort();
        rows
    }
}

#[test]
fn outputs_may_differ_only_in_order_and_in_ignored_columns() {
    let blocks = parse("# Page\n```text ignore=ID\nID  ISR\na   1,2\nb   3\n```\n");
    assert!(blocks[0].matches("ID ISR\nx 3\ny 2,1\n"));
    assert!(!blocks[0].matches("ID ISR\na 1\nb 3\n"));
    assert!(!blocks[0].matches("ID ISR\na 1,2\n"));
    assert!(!blocks[0].matches("ID ISR\na 1,2\nb 3\nb 3\n"));
    assert!(!blocks[0].matches(""));
}
