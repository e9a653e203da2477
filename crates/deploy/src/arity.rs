//! Checks that a payload is valid, and that a schedule's has the arguments that its function takes.

use bessemer_model::near_json::starts_like_json;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::document::{Node, Problems};
use super::signature::Signature;

/// The number of a function's arguments, positional and keyword together.
#[derive(Clone, Default, Deserialize)]
pub struct Arity {
    #[serde(default)]
    min: usize,
    max: Option<usize>,
    #[serde(flatten)]
    pub signature: Signature,
}

impl Arity {
    pub fn check_schedules(&self, function: &str, root: &Node, problems: &mut Problems) {
        for (_, node) in root.enabled("schedules").filter(|(_, it)| it.text("code") == function) {
            if let Err(why) = self.check(&node.text("payload")) {
                let remedy = "write payload = { args = [...] }";
                problems
                    .add(node.place("payload"), format!("cannot call {function}: {why}; {remedy}"));
            }
        }
    }

    fn check(&self, payload: &str) -> Result<(), String> {
        check_payload(payload)?;
        let is_call_key = |key: &String| key == "args" || key == "kwargs";
        let count = match serde_json::from_str(payload) {
            Ok(Value::Object(call)) if !call.is_empty() && call.keys().all(is_call_key) => {
                let args = call.get("args").map_or(Some(0), |it| Some(it.as_array()?.len()));
                let kwargs = call.get("kwargs").map_or(Some(0), |it| Some(it.as_object()?.len()));
                args.ok_or("args is not a list")? + kwargs.ok_or("kwargs is not a table")?
            }
            // A function without parameters ignores any other payload.
            _ => usize::from(!payload.is_empty() && self.max != Some(0)),
        };
        match self.max {
            _ if count < self.min => Err(format!("too few arguments ({count} of {})", self.min)),
            Some(max) if count > max => Err(format!("too many arguments ({count} for {max})")),
            _ => Ok(()),
        }
    }
}

/// Refuses text that was meant as JSON, as the cluster does for a function or a handler.
pub fn check_payload(payload: &str) -> Result<(), String> {
    let text = payload.trim_start_matches('\u{feff}');
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    let error = values.find_map(Result::err).filter(|_| starts_like_json(text));
    error.map_or(Ok(()), |error| Err(format!("the payload is not JSON: {error}")))
}
