//! A table of keys: from one line each come the TOML key, the variable, the flag and its help.
//!
//! Not here: the tables themselves (`keys.rs`, `runner_keys.rs`).

use serde::Serialize;
use serde::de::DeserializeOwned;

/// A configuration whose keys stand in such a table.
pub trait Keys: Serialize + DeserializeOwned + Default {
    /// Name and description of every key, in the order of `config print`.
    const KEYS: &'static [(&'static str, &'static [&'static str])];

    /// Reads `text` as a value of `key`; `None` when there is no such key.
    fn parse(key: &str, text: &str) -> Option<Result<toml::Value, String>>;

    /// Checks that `value` is one of `key`; the message names the key.
    fn fits(key: &str, value: &toml::Value) -> Result<(), String>;
}

/// `keys! { Config, Flags: … }`, with a line `name: Type = default,` for each key below its description. A
/// word behind the name is another name of the flag.
macro_rules! keys {
    (
        $(#[doc = $about:literal])+
        $config:ident, $flags:ident:
        $($(#[doc = $doc:literal])+ $name:ident $(($alias:literal))?: $kind:ty = $default:expr,)+
    ) => {
        $(#[doc = $about])+
        #[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
        #[serde(deny_unknown_fields)]
        pub struct $config {
            $($(#[doc = $doc])+ pub $name: $kind,)+
        }

        impl Default for $config {
            fn default() -> Self {
                $config { $($name: $default,)+ }
            }
        }

        /// The same keys as flags; one that is not given leaves the layers below as they are.
        #[derive(Clone, Debug, Default, clap::Args)]
        #[command(next_help_heading = $crate::config::FLAGS_HEADING)]
        pub struct $flags {
            $(
                #[arg(long, value_name = "VALUE" $(, visible_alias = $alias)?)]
                #[arg(help = $crate::config::flag_help(
                    stringify!($name), &[$($doc),+], &$config::default().$name,
                ))]
                pub $name: Option<$crate::config::Given<$kind>>,
            )+
        }

        impl $flags {
            /// The flags that were given, as a layer.
            pub fn given(&self) -> toml::Table {
                let mut table = toml::Table::new();
                $(
                    if let Some(given) = &self.$name {
                        table.insert(stringify!($name).to_owned(), given.value.clone());
                    }
                )+
                table
            }
        }

        impl $crate::config::Keys for $config {
            const KEYS: &'static [(&'static str, &'static [&'static str])] =
                &[$((stringify!($name), &[$($doc),+]),)+];

            fn parse(key: &str, text: &str) -> Option<Result<toml::Value, String>> {
                match key {
                    $(stringify!($name) => {
                        let given = text.parse::<$crate::config::Given<$kind>>();
                        Some(given.map(|given| given.value))
                    })+
                    _ => None,
                }
            }

            fn fits(key: &str, value: &toml::Value) -> Result<(), String> {
                match key {
                    $(stringify!($name) => <$kind as serde::Deserialize>::deserialize(value.clone())
                        .map(drop)
                        .map_err(|e| format!("{key}: {}", $crate::config::one_line(&e))),)+
                    _ => Err(format!("unknown key {key}; --help lists all keys")),
                }
            }
        }
    };
}

pub(super) use keys;
