//! The values and the limits that the sample messages of all formats share.

use crate::json::Value;

pub(crate) const TEXT: &str = "text";
pub(crate) const KEY: &str = "key";
pub(crate) const BYTES: &str = "0x01";
pub(crate) const DATE: &str = "2027-01-04";
pub(crate) const TIME: &str = "14:30:00";
pub(crate) const TIMESTAMP: &str = "2027-01-04T14:30:00Z";
pub(crate) const UUID: &str = "3f2b8c1e-5a47-4d09-9c6e-7b1d2e4f8a30";

/// A step is about one byte of output.
const STEPS_MAX: usize = 1 << 20;
const STEPS_PER_VALUE: usize = 16;
/// Beyond these, a sample gets only the required parts.
const OPTIONAL_STEPS_MAX: usize = 32 << 10;
const OPTIONAL_DEPTH_MAX: usize = 8;

/// Limits the time and the size of a sample. Types that use each other twice expand exponentially.
#[derive(Default)]
pub(crate) struct Effort {
    steps: usize,
}

impl Effort {
    /// Pays for a value or a name of this size.
    pub(crate) fn spend(&mut self, bytes: usize) -> Option<()> {
        self.steps = self.steps.saturating_add(bytes).saturating_add(STEPS_PER_VALUE);
        (self.steps <= STEPS_MAX).then_some(())
    }

    pub(crate) fn allows_optional(&self, depth: usize) -> bool {
        self.steps <= OPTIONAL_STEPS_MAX && depth <= OPTIONAL_DEPTH_MAX
    }
}

pub(crate) fn number(value: impl ToString) -> Value {
    Value::Number(value.to_string())
}

/// An object with at most one member.
pub(crate) fn object(key: &str, value: Option<Value>) -> Value {
    Value::Object(Vec::from_iter(value.map(|value| (key.to_owned(), value))))
}

#[cfg(test)]
mod tests {
    use crate::{Format, Origin, Schema};

    fn sample(format: Format, text: &str) -> Option<String> {
        let schema = Schema::parse(format, &text.replace('\'', "\""), &[], Origin::Stored).unwrap();
        schema.sample(None).ok().map(|json| json.replace('"', "'"))
    }

    #[test]
    fn an_avro_sample_is_readable_and_ends_recursion() {
        let text = "{'type':'record','name':'R','fields':[{'name':'a','type':['null','string']},
            {'name':'b','type':{'type':'int','logicalType':'date'}},{'name':'c','type':['R','null']},
            {'name':'d','type':{'type':'array','items':'R'}},{'name':'e','type':['int','long']},
            {'name':'f','type':{'type':'bytes','logicalType':'decimal','precision':2,'scale':2}},
            {'name':'g','type':{'type':'map','values':{'type':'fixed','name':'F','size':2}}}]}";
        let expected =
            "{'a':'text','b':'2027-01-04','c':null,'d':[],'e':{'int':1},'f':0.5,'g':{'key':'0x0101'}}";
        assert_eq!(sample(Format::Avro, text).unwrap(), expected);
        assert_eq!(
            sample(Format::Avro, "{'type':'record','name':'R','fields':[{'name':'a','type':'R'}]}"),
            None
        );
    }

    #[test]
    fn a_protobuf_sample_sets_one_field_of_a_oneof() {
        let text =
            "syntax = 'proto3'; enum E { UNKNOWN = 0; PAID = 1; } message M { M next = 1; repeated E e = 2;
            oneof o { bool a = 3; string b = 4; } map<int32, google.type.Date> m = 5; }";
        assert_eq!(sample(Format::Protobuf, text).unwrap(), "{'e':['PAID'],'a':true,'m':{'1':'2027-01-04'}}");
        assert!(sample(Format::Protobuf, include_str!("protobuf/tests/everything.proto")).is_some());
    }

    #[test]
    fn a_json_sample_follows_the_constraints() {
        for (text, expected) in [
            (
                "{'properties':{'a':{'format':'date'},'b':false,'c':{'enum':[7,8]}}}",
                "{'a':'2027-01-04','c':7}",
            ),
            ("{'type':'integer','exclusiveMinimum':10,'multipleOf':5,'default':3}", "15"),
            ("{'exclusiveMinimum':0,'exclusiveMaximum':0.5}", "0.25"),
            ("{'type':['null','string'],'examples':['EUR']}", "'EUR'"),
            ("{'pattern':'^[A-Z]{2}-[0-9]+$','minLength':6}", "'AA-111'"),
            ("{'items':{'type':'integer'},'minItems':3,'uniqueItems':true}", "[1,2,3]"),
            ("{'items':{'enum':[7,8,'a']},'minItems':3,'uniqueItems':true}", "[7,8,'a']"),
            ("{'required':['n'],'properties':{'n':{'anyOf':[{'$ref':'#'},{'type':'null'}]}}}", "{'n':null}"),
        ] {
            assert_eq!(sample(Format::Json, text).as_deref(), Some(expected), "{text}");
        }
        for text in [
            "{'type':'string','pattern':'^(?=.*[A-Z])(?=.*[0-9]).{8,}$'}",
            "{'type':'object','allOf':[{'required':['a']},{'properties':{'a':{'type':'number','maximum':-3}}}]}",
            "{'type':'object','properties':{'a':{},'b':{}},'oneOf':[{'required':['a']},{'required':['b']}]}",
            "{'type':'object','patternProperties':{'^x-':{}},'additionalProperties':false,'minProperties':1}",
            "{'type':'object','required':['a'],'if':{'required':['a']},'then':{'required':['b']}}",
        ] {
            assert!(sample(Format::Json, text).is_some(), "{text}");
        }
    }

    #[test]
    fn a_sample_has_a_limited_size() {
        let doubling = |label: &str| {
            let message = |at| format!("message M{at} {{ {label} M{0} a = 1; {label} M{0} b = 2; }}", at + 1);
            sample(Format::Protobuf, &((0..50).map(message).collect::<String>() + "message M50 {}"))
        };
        assert!(doubling("optional").unwrap().len() < 32 << 10);
        assert_eq!(doubling("required"), None);
        assert_eq!(sample(Format::Avro, "{'type':'fixed','name':'F','size':2000000000}"), None);
        assert_eq!(sample(Format::Json, "{'type':'string','minLength':1e12}"), None);
        assert_eq!(sample(Format::Json, "{'type':'array','minItems':1e12}"), None);
    }
}
