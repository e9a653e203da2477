//! Transcript words for the settings of `code NAME …`.

use bessemer_model::work::RevisionPolicy;
use bessemer_model::work::{CodeSettings, Program, Volumes};
use bessemer_model::{CodeName, Millis, PackageId, PoolName, ProjectId};

use crate::push_words::destination;
use crate::security_words::permissions;
use crate::words::{cut, long, millis, number};
use crate::work_words::priority;
use crate::world::World;

pub fn settings(world: &World, words: &[&str]) -> CodeSettings {
    let mut settings = CodeSettings {
        program: Program { command: "run".into(), ..Program::default() },
        ..CodeSettings::default()
    };
    for word in words {
        match word.split_once('=') {
            Some(("max", max)) => settings.scheduling.concurrency_max = Some(number(max) as u32),
            Some(("retries", word)) => {
                let (retries, delay) = cut(word, '/');
                settings.scheduling.retries =
                    Some(number(retries) as u32).filter(|count| *count > 0);
                settings.scheduling.retry_delay = delay.map_or(Millis::ZERO, millis);
            }
            None if *word == "no-retries" => settings.scheduling.retries = Some(0),
            None if *word == "iron" => settings.program.old_flags = true,
            Some(("backoff", max)) => settings.scheduling.retry_delay_max = millis(max),
            Some(("package", name)) => {
                settings.program.package = Some(PackageId(world.number_of(name)));
            }
            Some(("config", text)) => settings.program.config = long(text).into(),
            Some(("env", text)) => settings.program.env = vec![("NAME".into(), long(text).into())],
            None if *word == "reuse" => settings.program.reuse = true,
            Some(("stack", name)) => settings.program.stack = long(name).into(),
            Some(("secrets", names)) => {
                settings.program.secrets = names.split(',').map(Into::into).collect()
            }
            Some(("allow", list)) => settings.program.allow = permissions(list),
            Some(("then", to)) => settings.scheduling.on_success = Some(destination(to)),
            Some(("else", to)) => settings.scheduling.on_failure = Some(destination(to)),
            Some(("cancelled", to)) => settings.scheduling.on_cancel = Some(destination(to)),
            Some(("aliases", names)) => {
                settings.scheduling.aliases = names.split(',').map(CodeName::new).collect()
            }
            Some(("abort", name)) => settings.scheduling.on_abort = Some(CodeName::new(long(name))),
            None if *word == "at-most-once" => settings.scheduling.at_most_once = true,
            Some(("grace", time)) => settings.scheduling.disconnect_grace = Some(millis(time)),
            Some(("pool", name)) => {
                settings.scheduling.defaults.pool = Some(PoolName::new(long(name)))
            }
            Some(("timeout", time)) => settings.scheduling.defaults.timeout = Some(millis(time)),
            Some(("memory", mib)) => settings.program.memory_mib = Some(number(mib) as u32),
            Some(("cpus", cores)) => settings.program.cpus = Some(cores.parse().unwrap()),
            Some(("disk", mib)) => settings.program.disk_mib = Some(number(mib) as u32),
            Some(("shm", mib)) => settings.program.shm_mib = Some(number(mib) as u32),
            Some(("device", text)) => settings.program.devices.push(text.parse().unwrap()),
            Some(("volumes", word)) => {
                let (texts, owner) = cut(word, '@');
                let mounts = texts.split(',').map(|text| text.parse().unwrap()).collect();
                let project = owner.map_or(world.project.clone(), ProjectId::new);
                settings.program.volumes = Volumes::new(project, mounts);
            }
            Some(("image", name)) => {
                (settings.program.image, settings.program.command) = (name.into(), "".into());
            }
            None if *word == "latest" => {
                settings.scheduling.revision_policy = Some(RevisionPolicy::Latest)
            }
            None if *word == "pinned" => {
                settings.scheduling.revision_policy = Some(RevisionPolicy::Pinned)
            }
            None if *word == "old-flags" => settings.program.old_flags = true,
            None if ["keep", "move-waiting"].contains(word) => {}
            None if *word == "warm" => settings.program.warm = true,
            None if *word == "workers" => {
                (settings.program.on_workers, settings.program.warm, settings.program.command) =
                    (true, true, "".into());
            }
            None if *word == "lambda" => settings.program.lambda_compat = true,
            Some(("cpu", name)) => settings.scheduling.architecture = Some(name.parse().unwrap()),
            Some(("handler", name)) => settings.program.handler = long(name).into(),
            Some(("instance", count)) => {
                settings.program.instance_concurrency = Some(number(count) as u32)
            }
            Some(("min", count)) => settings.scheduling.warm_min = number(count) as u32,
            Some(("batch", size)) => settings.scheduling.batch = Some(number(size) as u32),
            Some(("batch-wait", time)) => settings.scheduling.batch_wait = Some(millis(time)),
            None if *word == "writable" => settings.program.writable_root = true,
            None => settings.scheduling.priority = priority(word),
            other => panic!("cannot read setting {other:?}"),
        }
    }
    settings
}
