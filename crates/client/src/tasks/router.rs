//! The table from task names to functions, and the application's state that those share.

use std::collections::BTreeMap;
use std::fmt;
use std::panic::Location;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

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
    routes: BTreeMap<&'static str, Route<S>>,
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
        self.route(task, Handler::Single(erased))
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
        self.route(task, Handler::Batch(batch::erase(task.name(), function)))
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
        let provide = |(name, Route { description, handler }): (&'static str, Route<S>)| {
            let handler = match handler {
                Handler::Single(function) => Handler::Single(bind(function, state.clone())),
                Handler::Batch(function) => Handler::Batch(bind(function, state.clone())),
            };
            (name, Route { description, handler })
        };
        Router { routes: self.routes.into_iter().map(provide).collect() }
    }

    #[track_caller]
    fn route<A, R, K>(mut self, task: Task<A, R, K>, handler: Handler<S>) -> Router<S> {
        let (name, place) = (task.name(), Location::caller());
        let description = json!({
            "name": name, "settings": task.settings(), "file": place.file(), "line": place.line(),
        });
        self.insert(name, Route { description, handler });
        self
    }

    #[track_caller]
    fn insert(&mut self, name: &'static str, route: Route<S>) {
        let is_new = self.routes.insert(name, route).is_none();
        assert!(is_new, "The router already has a task named {name:?}");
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
    Failure::fatal("InvalidArguments", format!("{name}: {why}"))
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
        self.routes.get(name).map(|route| route.handler.clone())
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
