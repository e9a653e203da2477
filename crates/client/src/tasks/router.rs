//! The table from task names to functions, and the application's state that those share.

use std::collections::BTreeMap;
use std::fmt;
use std::panic::Location;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::batch::{self, BatchFunction};
use super::payload::{self, Input};
use super::run::Outcome;
use super::{BatchResult, BatchTask, BoxFuture, Context, Failure, Task};

/// A function with its types erased.
pub(super) type Function<S, In, Out> =
    Arc<dyn Fn(Context<S>, In) -> BoxFuture<Result<Out, Failure>> + Send + Sync>;

/// It returns the result as JSON.
pub(super) type SingleFunction<S> = Function<S, Input, String>;

#[derive(Clone)]
pub(super) enum Handler<S> {
    Single(SingleFunction<S>),
    Batch(BatchFunction<S>),
}

/// The functions that a program [serves](super::serve).
///
/// As in axum, `S` is the state that the functions still need, and [`Router::with_state`] provides
/// it.
#[derive(Clone)]
#[must_use]
pub struct Router<S = ()> {
    routes: BTreeMap<String, Route<S>>,
}

#[derive(Clone)]
struct Route<S> {
    /// The function's entry in the `hello` frame.
    description: Value,
    handler: Handler<S>,
}

impl<S: Clone + Send + Sync + 'static> Router<S> {
    /// Returns a router without functions.
    pub fn new() -> Router<S> {
        Router { routes: BTreeMap::new() }
    }

    /// Adds the function that runs `task`.
    ///
    /// # Panics
    ///
    /// It panics if the router already has a task with that name.
    #[track_caller]
    pub fn task<A, R, F, Fut>(self, task: Task<A, R>, function: F) -> Router<S>
    where
        A: DeserializeOwned,
        R: Serialize,
        F: Fn(Context<S>, A) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<R, Failure>> + Send + 'static,
    {
        let name = task.name();
        let erased: SingleFunction<S> = Arc::new(move |context, input| {
            let call = payload::decode_arguments(input).map(|args| function(context, args));
            Box::pin(async move {
                let result = call.map_err(|why| invalid_arguments(name, &why))?.await?;
                encode_result(name, &result)
            })
        });
        self.route(name.to_owned(), task.settings(), Handler::Single(erased))
    }

    /// Adds the function that runs the batches of `task`.
    ///
    /// # Panics
    ///
    /// It panics if the router already has a task with that name.
    #[track_caller]
    pub fn batch<I, R, F, Fut>(self, task: BatchTask<I, R>, function: F) -> Router<S>
    where
        I: DeserializeOwned,
        R: Serialize,
        F: Fn(Context<S>, Vec<I>) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = BatchResult<R>> + Send + 'static,
    {
        let handler = Handler::Batch(batch::erase(task.name(), function));
        self.route(task.name().to_owned(), task.settings(), handler)
    }

    /// Adds all functions of another router.
    ///
    /// # Panics
    ///
    /// It panics if both routers have a task with the same name.
    #[track_caller]
    pub fn merge(mut self, other: Router<S>) -> Router<S> {
        for (name, route) in other.routes {
            self.insert(name, route);
        }
        self
    }

    /// Provides the state of the functions that were added so far. Each call gets a clone of it,
    /// so put large data into an [`Arc`].
    pub fn with_state<Next>(self, state: S) -> Router<Next> {
        let provide = |(name, Route { description, handler }): (String, Route<S>)| {
            let handler = match handler {
                Handler::Single(function) => Handler::Single(bind(function, state.clone())),
                Handler::Batch(function) => Handler::Batch(bind(function, state.clone())),
            };
            (name, Route { description, handler })
        };
        Router { routes: self.routes.into_iter().map(provide).collect() }
    }

    #[track_caller]
    pub(super) fn route(
        mut self,
        name: String,
        settings: Map<String, Value>,
        handler: Handler<S>,
    ) -> Router<S> {
        let place = Location::caller();
        let description = json!({
            "name": name, "settings": settings, "file": place.file(), "line": place.line(),
        });
        self.insert(name, Route { description, handler });
        self
    }

    pub(super) fn settings_mut(&mut self, name: &str) -> Option<&mut Value> {
        self.routes.get_mut(name).map(|route| &mut route.description["settings"])
    }

    #[track_caller]
    fn insert(&mut self, name: String, route: Route<S>) {
        assert!(!self.routes.contains_key(&name), "The router already has a task named {name:?}");
        self.routes.insert(name, route);
    }
}

/// Returns a function that calls `function` with `state`, and ignores the state that it gets.
fn bind<S, Next, In, Out>(function: Function<S, In, Out>, state: S) -> Function<Next, In, Out>
where
    S: Clone + Send + Sync + 'static,
    In: 'static,
    Out: 'static,
{
    Arc::new(move |context, input| {
        let Context { attempt, delivery, items, .. } = context;
        function(Context { attempt, delivery, items, state: state.clone() }, input)
    })
}

pub(super) fn invalid_arguments(name: &str, why: &str) -> Failure {
    Failure::unfit("InvalidArguments", format!("{name}: {why}"))
}

pub(super) fn encode_result(name: &str, result: &impl Serialize) -> Outcome {
    // A retry would repeat the function's effects, and fail in the same way.
    serde_json::to_string(result)
        .map_err(|error| Failure::fatal("InvalidResult", format!("{name}: {error}")))
}

impl Router {
    pub(super) fn descriptions(&self) -> Vec<&Value> {
        self.routes.values().map(|route| &route.description).collect()
    }

    pub(super) fn handler(&self, name: &str) -> Option<Handler<()>> {
        self.find(name).map(|route| route.handler.clone())
    }

    pub(super) fn settings(&self, name: &str) -> Option<&Value> {
        self.find(name).map(|route| &route.description["settings"])
    }

    /// A function's own name wins over an alias of another one.
    fn find(&self, name: &str) -> Option<&Route<()>> {
        let has_alias = |route: &&Route<()>| {
            let aliases = route.description["settings"]["aliases"].as_array();
            aliases.is_some_and(|aliases| aliases.iter().any(|alias| alias == name))
        };
        self.routes.get(name).or_else(|| self.routes.values().find(has_alias))
    }
}

impl<S: Clone + Send + Sync + 'static> Default for Router<S> {
    fn default() -> Router<S> {
        Router::new()
    }
}

impl<S> fmt::Debug for Router<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Router").field("tasks", &self.routes.keys()).finish()
    }
}
