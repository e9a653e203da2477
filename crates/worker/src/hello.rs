//! What the processes of a command announce, and the check that they agree.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use bessemer_connection::terminal::escaped;
use bessemer_deploy::codes::{Described, Function};
use serde::Deserialize;

/// Names that an error lists.
const NAMES_SHOWN_MAX: usize = 5;

/// The first frame of the worker protocol.
#[derive(Clone)]
pub struct Hello {
    pub described: Described,
    pub concurrency: Option<u32>,
}

impl Hello {
    fn parse(body: &[u8]) -> Result<Hello, String> {
        #[derive(Deserialize)]
        struct Fields {
            functions: Vec<Function>,
            concurrency: Option<std::num::NonZeroU32>,
            #[serde(default)]
            pools: Vec<String>,
        }
        let Fields { mut functions, concurrency, pools } =
            serde_json::from_slice(body).map_err(|error| {
                format!("its hello is not valid: {:.200}", escaped(&error.to_string()))
            })?;
        if functions.is_empty() {
            return Err("it announced no function. Pass at least one to `serve`".to_owned());
        }
        functions.iter_mut().for_each(|function| function.handler.clear());
        let mut described = Described::default();
        (described.functions, described.pools) = (functions, pools);
        Ok(Hello { described, concurrency: concurrency.map(u32::from) })
    }

    fn names(&self) -> BTreeSet<&str> {
        self.described.functions.iter().map(|function| function.name.as_str()).collect()
    }
}

/// Keeps the first `Hello` of a command's processes.
#[derive(Default)]
pub struct Announcements(Mutex<Option<Hello>>);

impl Announcements {
    /// Any process may get any task, so each must have the functions of the first.
    pub fn admit(&self, body: &[u8]) -> Result<(), String> {
        let hello = Hello::parse(body)?;
        let mut first = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (expected, own) = (first.get_or_insert_with(|| hello.clone()).names(), hello.names());
        let different = expected.symmetric_difference(&own).take(NAMES_SHOWN_MAX);
        match Vec::from_iter(different.map(|name| escaped(name))).join(", ") {
            _ if expected == own => Ok(()),
            names => Err(format!(
                "it announced other functions than the first process did (only one of them has \
                 {names}). All processes of a worker must announce the same functions, so restart \
                 the worker after you change them"
            )),
        }
    }

    pub fn first(&self) -> Option<Hello> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
