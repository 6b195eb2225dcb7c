//! Turns jaq's syntax tree into the nodes that the evaluator knows, and rejects everything else.

use jaq_core::load::lex::{Lexer, StrPart};
use jaq_core::load::parse::{BinaryOp, Parser, Pattern, Term};
use jaq_core::ops::{Cmp, Math};
use jaq_core::path::{Opt, Part};

use super::functions::{self, Function};
use super::patterns::{Purpose, Search};
use super::times;
use crate::fault::shown;
use crate::{Value, parse_json};

const TEXT_BYTES_MAX: usize = 4096;
/// jaq's parser has no limit on its recursion, so the words and signs at which it can recurse are counted first.
const RECURSING: [&str; 12] =
    ["(", "[", "{", "-", "|", "=", "if", "try", "def", "label", "reduce", "foreach"];
const RECURSING_MAX: usize = 256;
const DEPTH_MAX: usize = 128;
/// What the recursion of `walk` over the levels of a value counts as.
const WALK_LEVELS: usize = 32;
const SEARCH_LEVELS: usize = 4;
const NODES_MAX: usize = 10_000;
const PATTERNS_MAX: usize = 16;

/// The functions that are written in jq, with their number of arguments. `_0` is the first argument.
const DEFINITIONS: &[(&str, usize, &str)] = &[
    ("not", 0, "if . then false else true end"),
    ("select", 1, "if _0 then . else empty end"),
    ("map", 1, "[.[] | _0]"),
    ("map_values", 1, ".[] |= _0"),
    ("with_entries", 1, "to_entries | map(_0) | from_entries"),
    ("values", 0, "select(. != null)"),
    ("nulls", 0, "select(. == null)"),
    ("booleans", 0, r#"select(type == "boolean")"#),
    ("numbers", 0, r#"select(type == "number")"#),
    ("strings", 0, r#"select(type == "string")"#),
    ("arrays", 0, r#"select(type == "array")"#),
    ("objects", 0, r#"select(type == "object")"#),
    ("scalars", 0, r#"select(type | . != "array" and . != "object")"#),
    ("first", 0, ".[0]"),
    ("last", 0, ".[-1]"),
    ("isempty", 1, "first((_0 | false), true)"),
    ("any", 0, "any(.[]; .)"),
    ("any", 1, "any(.[]; _0)"),
    ("any", 2, "isempty(_0 | select(_1)) | not"),
    ("all", 0, "all(.[]; .)"),
    ("all", 1, "all(.[]; _0)"),
    ("all", 2, "isempty(_0 | select(_1 | not))"),
    ("IN", 1, "any(_0 == .; .)"),
    ("in", 1, ". as $_key | _0 | has($_key)"),
    ("inside", 1, ". as $_part | _0 | contains($_part)"),
    ("index", 1, "indices(_0)[0]"),
    ("rindex", 1, "indices(_0)[-1]"),
    ("sort", 0, "sort_by(.)"),
    ("sort_by", 1, "[group_by(_0)[][]]"),
    ("group_by", 1, "_group(map([_0]))"),
    ("unique", 0, "unique_by(.)"),
    ("unique_by", 1, "[group_by(_0)[][0]]"),
    ("min", 0, "min_by(.)"),
    ("max", 0, "max_by(.)"),
    ("min_by", 1, "group_by(_0)[0][0]"),
    ("max_by", 1, "group_by(_0)[-1][-1]"),
    ("abs", 0, "if . < 0 then -. else . end"),
    ("error", 0, "error(.)"),
    ("trunc", 0, "if . < 0 then ceil else floor end"),
    (
        "toboolean",
        0,
        r#"if IN(true, "true") then true elif IN(false, "false") then false else error("not a boolean") end"#,
    ),
    ("splits", 1, "split(_0; null)[]"),
    ("splits", 2, "split(_0; _1)[]"),
    ("fromdateiso8601", 0, "fromdate"),
    ("todateiso8601", 0, "todate"),
    ("localtime", 0, "gmtime"),
    ("strflocaltime", 1, "strftime(_0)"),
    ("@text", 0, "tostring"),
    ("@json", 0, "tojson"),
];

#[derive(Clone, Debug)]
pub(super) enum Node {
    Identity,
    Constant(Value<'static>),
    /// The name, and a filter for its value. `$record.id` therefore copies only the id.
    Variable(String, Box<Node>),
    /// The outputs of each node. Without nodes it is `empty`.
    All(Vec<Node>),
    Pipe(Box<[Node; 2]>),
    Bind(String, Box<[Node; 2]>),
    If(Box<[Node; 3]>),
    Alternative(Box<[Node; 2]>),
    Try(Box<Node>, Option<Box<Node>>),
    First(Box<Node>),
    Array(Box<Node>),
    Walk(Box<Node>),
    Search(Box<Search>),
    /// The target and the key, or only the target for `[]`. With `?`, a target of the wrong type has no output.
    Select {
        target: Box<Node>,
        key: Option<Box<Node>>,
        is_optional: bool,
    },
    /// Has one output for each combination of the outputs of its arguments.
    Apply(Operation, Vec<Node>),
    /// The paths, and the filter for their values.
    Update(Box<[Node; 2]>),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Operation {
    Math(Math),
    Compare(Cmp),
    /// The arguments are keys and values in turn.
    Object,
    Concatenate,
    /// The arguments are the target, the start and the end.
    Slice,
    Call(Function),
}

#[derive(Debug, thiserror::Error)]
pub(super) enum CompileError {
    #[error("it has more than {TEXT_BYTES_MAX} bytes")]
    TooLong,
    #[error("it has more than {RECURSING_MAX} brackets, pipes, conditions and signs - and =")]
    Recursing,
    #[error("it is too long or too deeply nested")]
    TooComplex,
    #[error("expected {0} at the end")]
    Incomplete(String),
    #[error("expected {expected} at '{found}'")]
    Syntax { expected: String, found: String },
    #[error("{0} is not a JSON number")]
    Number(String),
    #[error("the variable {0} is not defined")]
    Variable(String),
    #[error("the function {0}/{1} is not available")]
    Function(String, usize),
    #[error("{0} is not allowed")]
    NotAllowed(String),
    #[error("label and break are not allowed")]
    Label,
    #[error("`as` only takes a single variable")]
    Pattern,
    #[error("only fields, items and select() can be assigned or deleted")]
    Assignment,
    #[error("cannot use a regular expression: {0}")]
    Regex(String),
    #[error("the time format '{0}' has an unknown conversion")]
    TimeFormat(String),
}

type Syntax<'t> = Term<&'t str>;
type Compiled = Result<Node, CompileError>;

/// The arguments of the definition that is being expanded.
struct Scope<'t> {
    arguments: &'t [Syntax<'t>],
    outer: Option<&'t Scope<'t>>,
}

pub(super) fn compile(text: &str, has_time: bool) -> Compiled {
    if text.len() > TEXT_BYTES_MAX {
        return Err(CompileError::TooLong);
    }
    if RECURSING.iter().map(|sign| text.matches(sign).count()).sum::<usize>() > RECURSING_MAX {
        return Err(CompileError::Recursing);
    }
    Compiler { has_time, ..Compiler::default() }.node(&parse(text)?, &Scope { arguments: &[], outer: None })
}

fn parse(text: &str) -> Result<Syntax<'_>, CompileError> {
    let expected = |what: &str, found: &str| match found {
        "" => CompileError::Incomplete(what.to_owned()),
        _ => CompileError::Syntax { expected: what.to_owned(), found: shown(found) },
    };
    let tokens = Lexer::new(text).lex().map_err(|errors| expected(errors[0].0.as_str(), errors[0].1))?;
    let term = Parser::new(&tokens).parse(|parser| parser.term());
    term.map_err(|errors| expected(errors[0].0.as_str(), errors[0].1.map_or("", |token| token.0)))
}

#[derive(Default)]
struct Compiler {
    depth: usize,
    nodes: usize,
    patterns: usize,
    has_time: bool,
    variables: Vec<String>,
}

fn string(text: &str) -> Node {
    Node::Constant(Value::String(text.to_owned().into()))
}

fn pipe(left: Node, right: Node) -> Node {
    match left {
        Node::Variable(name, filter) => Node::Variable(name, Box::new(pipe(*filter, right))),
        left => Node::Pipe(Box::new([left, right])),
    }
}

fn variable(name: &str) -> Node {
    Node::Variable(name.into(), Box::new(Node::Identity))
}

fn condition(test: Node, then: Node, otherwise: Node) -> Node {
    Node::If(Box::new([test, then, otherwise]))
}

fn boolean(value: bool) -> Node {
    Node::Constant(Value::Boolean(value))
}

fn select(target: Node, key: Option<Node>, is_optional: bool) -> Node {
    match target {
        Node::Variable(name, filter)
            if matches!(key, None | Some(Node::Constant(_) | Node::Variable(..))) =>
        {
            Node::Variable(name, Box::new(select(*filter, key, is_optional)))
        }
        target => Node::Select { target: Box::new(target), key: key.map(Box::new), is_optional },
    }
}

impl Compiler {
    /// Compiles something that takes `levels` levels of the evaluator's recursion.
    fn deeper(&mut self, levels: usize, compile: impl FnOnce(&mut Compiler) -> Compiled) -> Compiled {
        self.depth += levels;
        self.nodes += 1;
        if self.depth > DEPTH_MAX || self.nodes > NODES_MAX {
            return Err(CompileError::TooComplex);
        }
        let node = compile(self);
        self.depth -= levels;
        node
    }

    fn node(&mut self, term: &Syntax, scope: &Scope) -> Compiled {
        self.deeper(1, |compiler| match term {
            Term::Id => Ok(Node::Identity),
            Term::Num(text) => number(text),
            Term::Str(format, parts) => compiler.string(*format, parts, scope),
            Term::Arr(None) => Ok(Node::Constant(Value::List(Vec::new()))),
            Term::Arr(Some(items)) => Ok(Node::Array(Box::new(compiler.node(items, scope)?))),
            Term::Obj(entries) => compiler.object(entries, scope),
            Term::Neg(term) => {
                let operands = vec![Node::Constant(Value::Long(0)), compiler.node(term, scope)?];
                Ok(Node::Apply(Operation::Math(Math::Sub), operands))
            }
            Term::BinOp(_, BinaryOp::Comma, _) => compiler.all(term, scope),
            Term::BinOp(left, operator, right) => compiler.binary(left, operator, right, scope),
            Term::TryCatch(body, handler) => {
                let handler = handler.as_ref().map(|handler| compiler.node(handler, scope)).transpose()?;
                Ok(Node::Try(Box::new(compiler.node(body, scope)?), handler.map(Box::new)))
            }
            Term::IfThenElse(branches, otherwise) => compiler.deeper(branches.len() - 1, |compiler| {
                let last =
                    otherwise.as_ref().map_or(Ok(Node::Identity), |term| compiler.node(term, scope))?;
                branches.iter().rev().try_fold(last, |otherwise, (test, then)| {
                    Ok(condition(compiler.node(test, scope)?, compiler.node(then, scope)?, otherwise))
                })
            }),
            Term::Call(name, arguments) => compiler.call(name, arguments, scope),
            Term::Var(name) if compiler.variables.iter().any(|known| known == name) => Ok(variable(name)),
            Term::Var(name) => Err(CompileError::Variable(shown(name))),
            Term::Path(target, path) => {
                compiler.deeper(path.0.len(), |compiler| compiler.path(target, &path.0, scope))
            }
            Term::Recurse => Err(CompileError::NotAllowed("recursion (..)".into())),
            Term::Fold(keyword, ..) => Err(CompileError::NotAllowed((*keyword).into())),
            Term::Def(..) => Err(CompileError::NotAllowed("def".into())),
            Term::Label(..) | Term::Break(_) => Err(CompileError::Label),
        })
    }

    /// Flattens a list, so that its length does not count as nesting.
    fn all(&mut self, term: &Syntax, scope: &Scope) -> Compiled {
        let mut nodes = Vec::new();
        let mut pending = vec![term];
        while let Some(term) = pending.pop() {
            match term {
                Term::BinOp(left, BinaryOp::Comma, right) => pending.extend([&**right, &**left]),
                _ => nodes.push(self.node(term, scope)?),
            }
        }
        Ok(Node::All(nodes))
    }

    fn string(&mut self, format: Option<&str>, parts: &[StrPart<&str, Syntax>], scope: &Scope) -> Compiled {
        let mut nodes = Vec::new();
        let mut text = String::new();
        for part in parts {
            match part {
                StrPart::Str(part) => text.push_str(part),
                StrPart::Char(part) => text.push(*part),
                StrPart::Term(term) => {
                    let node =
                        pipe(self.node(term, scope)?, self.call(format.unwrap_or("tostring"), &[], scope)?);
                    nodes.extend([string(&std::mem::take(&mut text)), node]);
                }
            }
        }
        if nodes.is_empty() {
            return Ok(string(&text));
        }
        nodes.push(string(&text));
        Ok(Node::Apply(Operation::Concatenate, nodes))
    }

    fn object(&mut self, entries: &[(Syntax, Option<Syntax>)], scope: &Scope) -> Compiled {
        let mut nodes = Vec::new();
        for (key, value) in entries {
            nodes.extend(match (key, value) {
                (_, Some(value)) => [self.node(key, scope)?, self.node(value, scope)?],
                (Term::Var(name), None) => [string(&name[1..]), self.node(key, scope)?],
                (_, None) => {
                    [self.node(key, scope)?, select(Node::Identity, Some(self.node(key, scope)?), false)]
                }
            });
        }
        Ok(Node::Apply(Operation::Object, nodes))
    }

    fn path(&mut self, target: &Syntax, parts: &[(Part<Syntax>, Opt)], scope: &Scope) -> Compiled {
        let mut node = self.node(target, scope)?;
        for (part, mode) in parts {
            let is_optional = matches!(mode, Opt::Optional);
            node = match part {
                Part::Index(key) => select(node, Some(self.node(key, scope)?), is_optional),
                Part::Range(None, None) => select(node, None, is_optional),
                Part::Range(start, end) => {
                    let mut bound = |term: &Option<Syntax>| match term {
                        Some(term) => self.node(term, scope),
                        None => Ok(Node::Constant(Value::Null)),
                    };
                    let slice = Node::Apply(Operation::Slice, vec![node, bound(start)?, bound(end)?]);
                    if is_optional { Node::Try(Box::new(slice), None) } else { slice }
                }
            };
        }
        Ok(node)
    }

    fn binary(
        &mut self,
        left: &Syntax,
        operator: &BinaryOp<&str>,
        right: &Syntax,
        scope: &Scope,
    ) -> Compiled {
        let left = self.node(left, scope)?;
        if let BinaryOp::Pipe(Some(pattern)) = operator {
            let Pattern::Var(name) = pattern else { return Err(CompileError::Pattern) };
            self.variables.push((*name).into());
            let body = self.node(right, scope)?;
            self.variables.pop();
            return Ok(Node::Bind((*name).into(), Box::new([left, body])));
        }
        combine(left, operator, self.node(right, scope)?)
    }

    fn call(&mut self, name: &str, arguments: &[Syntax], scope: &Scope) -> Compiled {
        let position = ["_0", "_1"].iter().position(|parameter| *parameter == name);
        if let (Some(argument), Some(outer)) = (position.and_then(|at| scope.arguments.get(at)), scope.outer)
        {
            return self.node(argument, outer);
        }
        if let Some((.., text)) =
            DEFINITIONS.iter().find(|known| (known.0, known.1) == (name, arguments.len()))
        {
            return self.node(&parse(text)?, &Scope { arguments, outer: Some(scope) });
        }
        Ok(match (name, arguments) {
            ("null", []) => Node::Constant(Value::Null),
            ("true" | "false", []) => boolean(name == "true"),
            ("empty", []) => Node::All(Vec::new()),
            ("first", [term]) => Node::First(Box::new(self.node(term, scope)?)),
            ("walk", [term]) => {
                Node::Walk(Box::new(self.deeper(WALK_LEVELS, |compiler| compiler.node(term, scope))?))
            }
            ("del", [term]) => update(self.node(term, scope)?, Node::All(Vec::new()))?,
            ("test", [pattern, flags @ ..]) => self.search(Purpose::Test, pattern, "", flags, scope)?,
            ("match", [pattern, flags @ ..]) => self.search(Purpose::Match, pattern, "", flags, scope)?,
            ("capture", [pattern, flags @ ..]) => self.search(Purpose::Capture, pattern, "", flags, scope)?,
            ("scan", [pattern, flags @ ..]) => self.search(Purpose::Scan, pattern, "g", flags, scope)?,
            ("split", [pattern, _]) => self.search(Purpose::Split, pattern, "g", &arguments[1..], scope)?,
            ("sub" | "gsub", [pattern, new, flags @ ..]) => {
                let new = self.deeper(SEARCH_LEVELS, |compiler| compiler.node(new, scope))?;
                let purpose = Purpose::Replace(Node::First(Box::new(new)));
                self.search(purpose, pattern, if name == "gsub" { "g" } else { "" }, flags, scope)?
            }
            _ => self.function(name, arguments, scope)?,
        })
    }

    fn function(&mut self, name: &str, arguments: &[Syntax], scope: &Scope) -> Compiled {
        let function = functions::find(name, arguments.len()).filter(|_| name != "now" || self.has_time);
        let function = function.ok_or_else(|| CompileError::Function(shown(name), arguments.len()))?;
        let nodes = arguments.iter().map(|term| self.node(term, scope)).collect::<Result<Vec<_>, _>>()?;
        if let ("strftime" | "strptime" | "fromdate", [Node::Constant(format)]) = (name, &nodes[..])
            && !format.as_str().is_some_and(|it| times::is_format(it, name != "strftime"))
        {
            return Err(CompileError::TimeFormat(shown(&format.text())));
        }
        Ok(Node::Apply(Operation::Call(function), nodes))
    }

    fn search(
        &mut self,
        purpose: Purpose,
        pattern: &Syntax,
        own_flags: &str,
        flags: &[Syntax],
        scope: &Scope,
    ) -> Compiled {
        self.patterns += 1;
        if self.patterns > PATTERNS_MAX {
            return Err(CompileError::Regex(format!("there are more than {PATTERNS_MAX}")));
        }
        let mut constant = |term: &Syntax| match self.node(term, scope)? {
            Node::Constant(Value::String(text)) => Ok(text.into_owned()),
            Node::Constant(Value::Null) => Ok(String::new()),
            _ => Err(CompileError::Regex("the pattern and its flags must be constant strings".to_owned())),
        };
        let pattern = constant(pattern)?;
        let flags = flags.iter().map(constant).collect::<Result<String, _>>()? + own_flags;
        Ok(Node::Search(Box::new(Search::new(purpose, &pattern, &flags)?)))
    }
}

fn number(text: &str) -> Compiled {
    let value = parse_json(text.as_bytes()).map_err(|_| CompileError::Number(shown(text)))?;
    Ok(Node::Constant(value.into_owned()))
}

fn combine(left: Node, operator: &BinaryOp<&str>, right: Node) -> Compiled {
    // No variable of the text has this name.
    let assigned = || variable("=");
    let truth = |node| condition(node, boolean(true), boolean(false));
    let filter = match operator {
        BinaryOp::Pipe(_) => return Ok(pipe(left, right)),
        BinaryOp::Comma => return Ok(Node::All(vec![left, right])),
        BinaryOp::Alt => return Ok(Node::Alternative(Box::new([left, right]))),
        BinaryOp::Or => return Ok(condition(left, boolean(true), truth(right))),
        BinaryOp::And => return Ok(condition(left, truth(right), boolean(false))),
        BinaryOp::Math(math) => return Ok(Node::Apply(Operation::Math(*math), vec![left, right])),
        BinaryOp::Cmp(test) => return Ok(Node::Apply(Operation::Compare(*test), vec![left, right])),
        BinaryOp::Update => return update(left, right),
        BinaryOp::Assign => assigned(),
        BinaryOp::UpdateMath(math) => Node::Apply(Operation::Math(*math), vec![Node::Identity, assigned()]),
        BinaryOp::UpdateAlt => Node::Alternative(Box::new([Node::Identity, assigned()])),
    };
    Ok(Node::Bind("=".into(), Box::new([right, update(left, filter)?])))
}

fn update(paths: Node, filter: Node) -> Compiled {
    if !is_path(&paths) {
        return Err(CompileError::Assignment);
    }
    Ok(Node::Update(Box::new([paths, filter])))
}

fn is_path(node: &Node) -> bool {
    match node {
        Node::Identity => true,
        Node::All(nodes) => nodes.iter().all(is_path),
        Node::Pipe(nodes) => nodes.iter().all(is_path),
        Node::If(nodes) => nodes[1..].iter().all(is_path),
        Node::Select { target, .. } => is_path(target),
        _ => false,
    }
}
