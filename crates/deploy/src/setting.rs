//! A task setting: its manifest key, its API field, and how the SDKs and the console offer it.
//!
//! The rows are in `keys.rs`. `./dev fix` exports them to `sdk/generate/settings.json`, from which
//! `sdk/generate` writes the clients' files.

use serde_json::{Value, json};

use super::schema::{Key, Type};

pub struct Setting {
    pub key: Key,
    /// Its path in the JSON of `PutCode`: `NAME` or `limits.NAME`.
    path: &'static str,
    sdk_note: Option<&'static str>,
    /// Label and placeholder.
    input: Option<(&'static str, &'static str)>,
}

impl Key {
    /// The setting that this key is for. `path` is `NAME` or `limits.NAME` in `PutCode`.
    pub const fn api(self, path: &'static str) -> Setting {
        Setting { key: self, path, sdk_note: None, input: None }
    }
}

impl Setting {
    /// Makes it an option of `task` in both SDKs. Its documentation there is the key's description,
    /// its bounds, and `note`, which gives the default.
    pub const fn sdk(self, note: &'static str) -> Setting {
        Setting { sdk_note: Some(note), ..self }
    }

    /// Gives it a plain input in the console. `placeholder` says what an empty input means. The
    /// first word of a `OneOf` must be the default.
    pub const fn console(self, label: &'static str, placeholder: &'static str) -> Setting {
        Setting { input: Some((label, placeholder)), ..self }
    }

    /// What `Setting` in `sdk/generate/model.py` reads.
    pub fn to_json(&self) -> Value {
        let Key(key, kind, help) = self.key;
        let mut row = json!({"key": key, "path": self.path, "kind": kind_name(kind), "help": help});
        match kind {
            Type::Count(min, max) => row["bounds"] = json!([min, max]),
            Type::Duration(min, max) => row["bounds"] = json!([min.0, max.0]),
            Type::OneOf(words) => row["words"] = json!(words),
            _ => {}
        }
        if let Some(note) = self.sdk_note {
            row["sdk_note"] = note.into();
        }
        if let Some((label, placeholder)) = self.input {
            row["label"] = label.into();
            row["placeholder"] = placeholder.into();
        }
        row
    }
}

fn kind_name(kind: Type) -> &'static str {
    match kind {
        Type::Flag => "flag",
        Type::Count(..) => "count",
        Type::Cores => "number",
        Type::Duration(..) => "duration",
        Type::Text(_) | Type::Name(_) | Type::Parsed(_) | Type::LimitNames => "text",
        Type::Rate => "rate",
        Type::OneOf(_) => "choice",
        Type::List(_) => "list",
        Type::Scalar | Type::Cost | Type::Payload(_) | Type::Map(..) | Type::Table(_) => "other",
    }
}

/// The manifest keys of `settings`, whose length is `N`.
pub const fn keys_of<const N: usize>(settings: &[Setting]) -> [Key; N] {
    let mut keys = [settings[0].key; N];
    let mut index = 1;
    while index < N {
        keys[index] = settings[index].key;
        index += 1;
    }
    keys
}
