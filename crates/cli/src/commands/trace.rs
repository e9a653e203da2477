//! The trace context of commands that post messages or start tasks.

use bessemer_connection::exit::{Exit, ended};
use bessemer_model::TraceContext;
use bessemer_model::trace::VARIABLES;

#[derive(Debug, clap::Args)]
pub struct TraceArgs {
    /// W3C trace context to continue. Default: $TRACEPARENT, if it is valid. An empty value
    /// continues none.
    #[arg(long, value_name = "VALUE")]
    traceparent: Option<String>,
    /// W3C vendor data of --traceparent. Without that flag, $TRACESTATE is used.
    #[arg(long, value_name = "VALUE", requires = "traceparent")]
    tracestate: Option<String>,
}

impl TraceArgs {
    /// Invalid flags are an error. Invalid variables are ignored, as invalid headers are: the user
    /// of a command may not know that they are set.
    pub fn context(&self) -> anyhow::Result<Option<TraceContext>> {
        let Some(parent) = &self.traceparent else {
            let [parent, state] = VARIABLES.map(|name| std::env::var(name).unwrap_or_default());
            return Ok(TraceContext::from_headers(&parent, &state));
        };
        TraceContext::from_fields(parent, self.tracestate.as_deref().unwrap_or_default())
            .map_err(|error| ended(Exit::Usage, format!("--{error}")))
    }
}
