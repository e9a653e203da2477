//! Compares and merges the settings of two revisions of a code.
//!
//! Settings are named as in `/v1`; an environment variable is `env.NAME`, a secret `secrets.NAME`.

use bessemer_model::runtimes;
use bessemer_model::work::CodeSettings;

const ENV_PREFIX: &str = "env.";
const SECRET_PREFIX: &str = "secrets.";

/// What an upload through `/2` does with a setting of the previous revision.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IronUpload {
    Keeps,
    /// With the default, if the upload does not give it or `/2` has no key for it.
    Replaces,
}

/// A setting that is at its default unless an upload gives it.
struct Setting {
    name: &'static str,
    iron_upload: IronUpload,
    is_set: fn(&CodeSettings) -> bool,
    /// Copies it from the second argument to the first.
    copy: fn(&mut CodeSettings, &CodeSettings),
}

macro_rules! setting {
    ($name:literal, $($field:ident).+, $iron_upload:expr) => {
        Setting {
            name: $name,
            iron_upload: $iron_upload,
            is_set: |settings| settings$(.$field)+ != CodeSettings::default()$(.$field)+,
            copy: |to, from| to$(.$field)+.clone_from(&from$(.$field)+),
        }
    };
}

const SETTINGS: &[Setting] = &[
    setting!("command", program.command, IronUpload::Replaces),
    setting!("file_name", program.file_name, IronUpload::Replaces),
    setting!("runtime", program.runtime, IronUpload::Replaces),
    setting!("stack", program.stack, IronUpload::Replaces),
    setting!("image", program.image, IronUpload::Replaces),
    setting!("writable_root", program.writable_root, IronUpload::Replaces),
    setting!("config", program.config, IronUpload::Replaces),
    setting!("concurrency_max", scheduling.concurrency_max, IronUpload::Replaces),
    setting!("retries", scheduling.retries, IronUpload::Replaces),
    setting!("retry_delay_ms", scheduling.retry_delay, IronUpload::Replaces),
    setting!("retry_delay_max_ms", scheduling.retry_delay_max, IronUpload::Replaces),
    setting!("priority", scheduling.priority, IronUpload::Replaces),
    setting!("reuse", program.reuse, IronUpload::Replaces),
    setting!("allow", program.allow, IronUpload::Replaces),
    setting!("on_success", scheduling.on_success, IronUpload::Keeps),
    setting!("on_failure", scheduling.on_failure, IronUpload::Keeps),
    setting!("on_cancel", scheduling.on_cancel, IronUpload::Keeps),
    setting!("aliases", scheduling.aliases, IronUpload::Keeps),
    setting!("on_abort", scheduling.on_abort, IronUpload::Keeps),
    setting!("at_most_once", scheduling.at_most_once, IronUpload::Keeps),
    setting!("disconnect_grace_ms", scheduling.disconnect_grace, IronUpload::Keeps),
    setting!("handler", program.handler, IronUpload::Keeps),
    setting!("warm", program.warm, IronUpload::Keeps),
    setting!("warm_min", scheduling.warm_min, IronUpload::Keeps),
    setting!("instance_concurrency", program.instance_concurrency, IronUpload::Keeps),
    setting!("batch", scheduling.batch, IronUpload::Keeps),
    setting!("batch_wait_ms", scheduling.batch_wait, IronUpload::Keeps),
    setting!("lambda_compat", program.lambda_compat, IronUpload::Keeps),
    setting!("on_workers", program.on_workers, IronUpload::Replaces),
    setting!("pool", scheduling.defaults.pool, IronUpload::Keeps),
    setting!("timeout_ms", scheduling.defaults.timeout, IronUpload::Keeps),
    setting!("memory_mib", program.memory_mib, IronUpload::Keeps),
    setting!("cpus", program.cpus, IronUpload::Keeps),
    setting!("disk_mib", program.disk_mib, IronUpload::Keeps),
    setting!("shm_mib", program.shm_mib, IronUpload::Keeps),
    setting!("devices", program.devices, IronUpload::Keeps),
    setting!("volumes", program.volumes, IronUpload::Keeps),
    setting!("revision_policy", scheduling.revision_policy, IronUpload::Keeps),
    setting!("architecture", scheduling.architecture, IronUpload::Replaces),
];

/// Makes an upload keep the settings that it does not give.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Keep {
    /// Names of the settings that are not kept; `env` names all variables.
    pub except: Vec<String>,
}

impl Keep {
    /// The names of the settings other than `env`.
    pub fn names() -> impl Iterator<Item = &'static str> {
        SETTINGS.iter().map(|setting| setting.name)
    }

    /// For `/2`: keeps the settings whose rows say so, and no variables or secrets.
    pub fn for_iron() -> Keep {
        let replaced = SETTINGS.iter().filter(|it| it.iron_upload == IronUpload::Replaces);
        let names = replaced.map(|setting| setting.name);
        Keep { except: names.chain(["env", "secrets"]).map(str::to_owned).collect() }
    }

    /// The first name in `except` that names no setting.
    pub fn unknown(&self) -> Option<&str> {
        let is_known = |name: &str| {
            ["env", "secrets"].contains(&name)
                || name.starts_with(ENV_PREFIX)
                || name.starts_with(SECRET_PREFIX)
                || Keep::names().any(|of| of == name)
        };
        self.except.iter().map(String::as_str).find(|name| !is_known(name))
    }

    /// `given`, completed from `previous`. The package is not touched.
    pub fn merge(&self, previous: &CodeSettings, mut given: CodeSettings) -> CodeSettings {
        let is_kept = |name: &str| !self.except.iter().any(|except| except == name);
        let says_what_to_run =
            !given.program.command.is_empty() || !given.program.file_name.is_empty();
        let is_another_file = !given.program.file_name.is_empty()
            && given.program.file_name != previous.program.file_name;
        let becomes_handler = given.program.uses_loader() && !previous.program.warm;
        // Without its handler, a code that used a loader has no client of the Runtime API.
        let ends_warm = !given.implies_warm()
            && (!is_kept("warm") || (previous.program.uses_loader() && !is_kept("handler")));
        let leaves_workers = given.program.has_program() || ends_warm;
        for &Setting { name, is_set, copy, .. } in SETTINGS {
            let is_replaced = match name {
                "handler" | "warm" | "warm_min" | "instance_concurrency" | "batch" => ends_warm,
                "batch_wait_ms" => given.scheduling.batch.is_none(),
                "on_workers" => leaves_workers,
                "command" if becomes_handler => true,
                "runtime" if becomes_handler => {
                    runtimes::loader_of(&previous.program.runtime).is_none()
                }
                "command" | "file_name" => says_what_to_run,
                "runtime" => is_another_file && (ends_warm || !previous.program.uses_loader()),
                _ => false,
            };
            if is_kept(name) && !is_replaced && !is_set(&given) {
                copy(&mut given, previous);
            }
        }
        given.program.old_flags |= previous.program.old_flags;
        // A variable that is given as a secret replaces the plain one, and the other way round.
        for name in previous.program.secrets.iter().filter(|_| is_kept("secrets")) {
            let is_replaced = given.program.env.iter().any(|(given, _)| given == name);
            if !is_replaced
                && is_kept(&format!("{SECRET_PREFIX}{name}"))
                && let Err(place) = given.program.secrets.binary_search(name)
            {
                given.program.secrets.insert(place, name.clone());
            }
        }
        let plain =
            previous.program.env.iter().filter(|(name, _)| !given.program.secrets.contains(name));
        for (name, value) in plain.filter(|_| is_kept("env")) {
            let found = given.program.env.binary_search_by(|(given, _)| given.cmp(name));
            if let (Err(place), true) = (found, is_kept(&format!("{ENV_PREFIX}{name}"))) {
                given.program.env.insert(place, (name.clone(), value.clone()));
            }
        }
        given
    }
}

/// Names of the settings that `previous` has and `next` lacks. Values may be secrets, and stay out.
pub(super) fn dropped(previous: &CodeSettings, next: &CodeSettings) -> Vec<String> {
    // A command takes the place of the file to run, and has a shell without asking for one.
    let is_replaced = |name| match name {
        "file_name" => !next.program.command.is_empty() || next.program.uses_loader(),
        // Without a runtime, the file's `#!` line or extension decides.
        "runtime" if next.program.command.is_empty() && !next.program.file_name.is_empty() => {
            runtimes::is_implied(&previous.program.runtime, &previous.program.file_name)
        }
        "runtime" => {
            !next.program.command.is_empty()
                && ["sh", "binary"].contains(&&*previous.program.runtime)
        }
        _ => false,
    };
    let is_dropped = |Setting { name, is_set, .. }: &&Setting| {
        is_set(previous) && !is_set(next) && !is_replaced(*name)
    };
    let mut names: Vec<String> =
        SETTINGS.iter().filter(is_dropped).map(|setting| setting.name.to_owned()).collect();
    let runs_file = |settings: &CodeSettings| settings.program.command.is_empty();
    if previous.program.old_flags
        && !next.program.old_flags
        && runs_file(previous)
        && !next.program.file_name.is_empty()
    {
        names.push("iron_flags".to_owned());
    }
    if previous.program.package.is_some() && next.program.package.is_none() {
        names.push("package".to_owned());
    }
    let is_gone = |name: &str| {
        next.program.env.binary_search_by(|(kept, _)| (**kept).cmp(name)).is_err()
            && !next.program.secrets.iter().any(|secret| **secret == *name)
    };
    let gone = previous.program.env.iter().filter(|(name, _)| is_gone(name));
    names.extend(gone.map(|(name, _)| format!("{ENV_PREFIX}{name}")));
    let gone = previous.program.secrets.iter().filter(|name| !next.program.secrets.contains(name));
    names.extend(gone.map(|name| format!("{SECRET_PREFIX}{name}")));
    names
}

#[cfg(test)]
mod tests {
    use bessemer_model::push::Destination;
    use bessemer_model::work::{
        Architecture, Priority, Program, RevisionPolicy, Scheduling, TaskDefaults, Volumes,
    };
    use bessemer_model::{CodeName, Millis, PoolName, ProjectId, QueueName};

    use super::*;

    /// Every field is spelled out, so a new setting cannot be forgotten here.
    fn full() -> CodeSettings {
        CodeSettings {
            program: Program {
                image: "image".into(),
                command: "".into(),
                runtime: "pypy".into(),
                stack: "python-3".into(),
                file_name: "a.py".into(),
                old_flags: true,
                package: None,
                config: "config".into(),
                env: vec![("A".into(), "1".into()), ("C".into(), "3".into())],
                reuse: true,
                writable_root: true,
                secrets: vec!["S".into()],
                allow: ["post:a".parse().unwrap()].into(),
                warm: true,
                handler: "a.handler".into(),
                instance_concurrency: Some(8),
                lambda_compat: true,
                on_workers: true,
                memory_mib: Some(64),
                cpus: "2".parse().ok(),
                disk_mib: Some(9),
                shm_mib: Some(8),
                devices: vec!["gpu".parse().unwrap()],
                volumes: Volumes::new(ProjectId::new("p"), vec!["a:/a".parse().unwrap()]),
            },
            scheduling: Scheduling {
                concurrency_max: Some(2),
                retries: Some(3),
                retry_delay: Millis(4),
                retry_delay_max: Millis(8),
                priority: Priority::High,
                on_success: Some(Destination::Queue(QueueName::new("done"))),
                on_failure: Some(Destination::Queue(QueueName::new("failed"))),
                on_cancel: Some(Destination::Queue(QueueName::new("cancelled"))),
                aliases: vec![CodeName::new("old")],
                warm_min: 1,
                at_most_once: true,
                disconnect_grace: Some(Millis(9)),
                revision_policy: Some(RevisionPolicy::Latest),
                on_abort: Some(CodeName::new("aborted")),
                architecture: Some(Architecture::Aarch64),
                batch: Some(5),
                batch_wait: Some(Millis(6)),
                defaults: TaskDefaults {
                    pool: Some(PoolName::new("gpu")),
                    timeout: Some(Millis(5)),
                },
            },
            git_commit: Box::default(),
        }
    }

    #[test]
    fn everything_is_kept_or_reported() {
        assert_eq!(Keep::default().merge(&full(), CodeSettings::default()), full());
        let plain = CodeSettings {
            program: Program { file_name: "a.py".into(), ..Program::default() },
            ..CodeSettings::default()
        };
        assert_eq!(
            dropped(&full(), &plain).join(" "),
            "runtime stack image writable_root config concurrency_max retries retry_delay_ms \
             retry_delay_max_ms \
             priority reuse allow on_success on_failure on_cancel aliases on_abort at_most_once \
             disconnect_grace_ms handler warm \
             warm_min instance_concurrency batch batch_wait_ms lambda_compat on_workers pool \
             timeout_ms memory_mib \
             cpus disk_mib shm_mib devices volumes \
             revision_policy architecture iron_flags env.A env.C secrets.S"
        );
        assert_eq!(dropped(&full(), &full()), [""; 0]);
        let command = CodeSettings {
            program: Program { command: "x".into(), ..Program::default() },
            ..CodeSettings::default()
        };
        let file = |runtime: &str| CodeSettings {
            program: Program { runtime: runtime.into(), ..plain.clone().program },
            ..plain.clone()
        };
        assert_eq!(dropped(&file("sh"), &command), [""; 0]);
        assert_eq!(dropped(&file("python"), &command), ["runtime"]);
        assert_eq!(dropped(&file("python"), &plain), [""; 0]);
        assert_eq!(dropped(&file("binary"), &plain), [""; 0]);
        assert_eq!(dropped(&file("sh"), &plain), ["runtime"]);
        assert_eq!(dropped(&command, &plain), ["command"]);
    }

    #[test]
    fn an_iron_upload_keeps_destinations_and_warm_settings() {
        let given = CodeSettings {
            program: Program { old_flags: true, ..Program::default() },
            ..CodeSettings::default()
        };
        let CodeSettings {
            program: Program { handler, warm, cpus, disk_mib, shm_mib, devices, volumes, .. },
            scheduling:
                Scheduling { on_success, on_failure, on_cancel, aliases, warm_min, defaults, .. },
            ..
        } = full();
        let expected = CodeSettings {
            program: Program {
                handler,
                warm,
                instance_concurrency: Some(8),
                lambda_compat: true,
                memory_mib: Some(64),
                cpus,
                disk_mib,
                shm_mib,
                devices,
                volumes,
                ..given.clone().program
            },
            scheduling: Scheduling {
                on_success,
                on_failure,
                on_cancel,
                aliases,
                warm_min,
                at_most_once: true,
                disconnect_grace: Some(Millis(9)),
                revision_policy: Some(RevisionPolicy::Latest),
                on_abort: Some(CodeName::new("aborted")),
                batch: Some(5),
                batch_wait: Some(Millis(6)),
                defaults,
                ..given.clone().scheduling
            },
            ..given.clone()
        };
        assert_eq!(Keep::for_iron().merge(&full(), given), expected);
    }

    #[test]
    fn the_iron_reference_lists_what_an_upload_keeps() {
        let page = include_str!("../../../../docs/reference/ironworker-v2.md");
        let row = page.lines().find(|line| line.starts_with("| kept |")).unwrap();
        for Setting { name, iron_upload, .. } in SETTINGS {
            let is_listed = row.contains(&format!("`{name}`"));
            assert_eq!(is_listed, *iron_upload == IronUpload::Keeps, "{name}");
        }
    }

    #[test]
    fn a_code_becomes_a_handler_and_stops_being_one() {
        let plain = CodeSettings {
            program: Program { command: "x".into(), runtime: "sh".into(), ..Program::default() },
            ..Default::default()
        };
        let given = CodeSettings {
            program: Program { handler: "a.f".into(), ..Program::default() },
            ..CodeSettings::default()
        };
        assert_eq!(Keep::default().merge(&plain, given.clone()), given);
        let client = CodeSettings {
            program: Program { warm: true, ..plain.clone().program },
            ..plain.clone()
        };
        assert_eq!(&*Keep::default().merge(&client, given).program.command, "x");
        for name in ["warm", "handler"] {
            let keep = Keep { except: vec![name.into()] };
            assert!(!keep.merge(&full(), plain.clone()).implies_warm(), "{name}");
        }
    }

    #[test]
    fn a_variable_moves_between_env_and_secrets() {
        let env = vec![("S".into(), "plain".into())];
        let given = CodeSettings {
            program: Program { secrets: vec!["A".into()], env, ..Program::default() },
            ..Default::default()
        };
        let merged = Keep::default().merge(&full(), given);
        assert_eq!(merged.program.secrets, ["A".into()]);
        assert_eq!(merged.program.env, [("C".into(), "3".into()), ("S".into(), "plain".into())]);
        assert_eq!(dropped(&full(), &merged), ["secrets.S"]);
    }

    #[test]
    fn zero_retries_replace_the_kept_count_and_are_kept_themselves() {
        let mut given = CodeSettings::default();
        given.scheduling.retries = Some(0);
        let merged = Keep::default().merge(&full(), given);
        assert_eq!((merged.scheduling.retries, dropped(&full(), &merged).len()), (Some(0), 0));
        let next = Keep::default().merge(&merged, CodeSettings::default());
        assert_eq!(next.scheduling.retries, Some(0));
    }

    #[test]
    fn given_and_excepted_settings_win() {
        let env = vec![("B".into(), "2".into()), ("C".into(), "new".into())];
        let given = CodeSettings {
            program: Program { command: "x".into(), env: env.clone(), ..Program::default() },
            ..Default::default()
        };
        let keep = Keep { except: vec!["retries".into(), "env.A".into()] };
        let expected = CodeSettings {
            program: Program {
                command: "x".into(),
                file_name: "".into(),
                env,
                on_workers: false,
                ..full().program
            },
            scheduling: Scheduling { retries: None, ..full().scheduling },
            ..full()
        };
        assert_eq!(keep.merge(&full(), given), expected);
        let other = CodeSettings {
            program: Program { file_name: "b.rb".into(), ..Program::default() },
            ..CodeSettings::default()
        };
        assert_eq!(&*Keep::default().merge(&full(), other.clone()).program.runtime, "pypy");
        let script =
            CodeSettings { program: Program { handler: "".into(), ..full().program }, ..full() };
        assert_eq!(&*Keep::default().merge(&script, other).program.runtime, "");
        assert_eq!(Keep { except: vec!["env".into(), "retrys".into()] }.unknown(), Some("retrys"));
    }
}
