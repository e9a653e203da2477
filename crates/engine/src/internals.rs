//! The private modules that the tests in `tests/engine/unit` use. No other code may import them.

macro_rules! expose {
    ($($module:ident),+) => {
        $(pub mod $module {
            pub use crate::$module::*;
        })+
    };
}

expose!(apply, code, codec, fault, queue, schedule, security, state, tables, task, task_group);
