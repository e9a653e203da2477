//! Which image a code package runs in, and what is started there.
//!
//! Not here: getting the image (`images.rs`).

use std::collections::BTreeMap;

use bessemer_model::work::Program;
use bessemer_shim::script::{Detected, family, interpreter, runtime_of_words};
use bollard::models::ImageConfig;

use super::images::{OWN, is_image};
use crate::process::program::{Launch, stack_names};

/// The image of a code, or a message for its user. In order: its own, that of its stack, that of
/// its runtime, that of the runtime that its entry file or command implies, the default.
pub(super) fn image(
    configured: &BTreeMap<String, String>,
    settings: &Program,
    detected: Detected,
) -> Result<String, String> {
    let Program { image, runtime, stack, command, .. } = settings;
    let words: Vec<&str> = command.split_whitespace().collect();
    let implied = detected.runtime.or_else(|| runtime_of_words(&words));
    // The configured names to try, and the `bessemer/` image if there is none.
    let (names, own) = match (&**runtime, implied) {
        ("", Some("bash")) if command.is_empty() => (vec!["bash", "sh", ""], "sh"),
        ("", Some("sh")) if command.is_empty() => (vec!["sh", ""], "sh"),
        ("", Some("bash")) => (vec!["bash", ""], "sh"),
        ("", Some(implied)) if implied != "sh" => (vec![implied, ""], implied),
        ("", None) if !stack.is_empty() => (vec![""], family(stack)),
        ("", _) => (vec![""], "sh"),
        (runtime, _) => (vec![runtime], runtime),
    };
    let name = match &**image {
        "" => {
            let found = stack_names(settings).chain(names).find_map(|name| configured.get(name));
            found.cloned().unwrap_or_else(|| format!("{OWN}{own}"))
        }
        named => named.to_owned(),
    };
    if !is_image(&name) {
        return Err(format!(
            "{name:?} is not a valid image name; examples are python:3 and \
             registry.example:5000/app:1"
        ));
    }
    Ok(name)
}

/// What to run, or a sentence for the user. An image without a package runs as its author and
/// `docker run` have it; with one, the package's command goes first.
pub(super) fn program(
    settings: &Program,
    image: &str,
    config: &ImageConfig,
    has_package: bool,
) -> Result<Launch, String> {
    let Program { command, runtime, file_name, .. } = settings;
    let own = |words: &Option<Vec<String>>| words.clone().unwrap_or_default();
    let entrypoint = own(&config.entrypoint);
    let in_package = has_package || config.working_dir.as_deref().is_none_or(str::is_empty);
    let of = |words| Ok(Launch { words, in_package, ..Launch::default() });
    if !command.is_empty() {
        if has_package || entrypoint.is_empty() {
            return Ok(Launch { in_package, ..Launch::command(command) });
        }
        let words = shlex::split(command)
            .ok_or_else(|| format!("The command {command} has an unclosed quote"))?;
        return of([entrypoint, words].concat());
    }
    if !file_name.is_empty() {
        let words = interpreter(runtime).unwrap_or_else(|| vec![runtime.to_string()]);
        return Ok(Launch { in_package, ..Launch::file(settings, words) });
    }
    let words = [entrypoint, own(&config.cmd)].concat();
    match words.is_empty() {
        true => {
            Err(format!("Image {image} has no default command; upload the code with a command"))
        }
        false => of(words),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(configured: &[&str], settings: Program, file: Option<&'static str>) -> String {
        let configured = configured.iter().map(|name| ((*name).to_owned(), format!("i/{name}x")));
        let detected = Detected { runtime: file, has_shebang: false };
        image(&configured.collect(), &settings, detected).unwrap()
    }

    #[test]
    fn a_stack_goes_before_the_runtime_if_it_is_configured() {
        let of = |configured, stack: &str, runtime: &str| {
            let (stack, runtime) = (stack.into(), runtime.into());
            chosen(configured, Program { stack, runtime, ..Program::default() }, None)
        };
        assert_eq!(of(&["ruby-2.1", "ruby", "sh"], "ruby-2.1", "sh"), "i/ruby-2.1x");
        assert_eq!(of(&["ruby", "sh"], "ruby-2.1", "sh"), "i/rubyx");
        assert_eq!(of(&["sh"], "ruby-2.1", "sh"), "i/shx");
        assert_eq!(of(&[], "ruby-2.1", "sh"), "bessemer/sh");
        assert_eq!(of(&["ruby"], "ruby-2.1", "node"), "bessemer/node");
    }

    #[test]
    fn a_command_or_a_script_implies_a_runtime() {
        let of = |configured, command: &str, file| {
            let settings = Program { command: command.into(), ..Program::default() };
            chosen(configured, settings, file)
        };
        assert_eq!(of(&["python", ""], "A=1 python3 main.py", None), "i/pythonx");
        assert_eq!(of(&[""], "python3 main.py", None), "i/x");
        assert_eq!(of(&[], "python3 main.py", None), "bessemer/python");
        assert_eq!(of(&["sh", ""], "sh main.sh", None), "i/x");
        assert_eq!(of(&[], "./app", None), "bessemer/sh");
        assert_eq!(of(&["python", ""], "", Some("python")), "i/pythonx");
        assert_eq!(of(&[""], "", Some("python")), "i/x");
        assert_eq!(of(&[], "", Some("python")), "bessemer/python");
        assert_eq!(of(&["sh", ""], "", Some("bash")), "i/shx");
    }

    #[test]
    fn an_image_runs_as_its_author_has_it() {
        let words = |words: &str| Some(words.split_whitespace().map(str::to_owned).collect());
        let of = |command: &str, file: &str, entrypoint: &str, package: bool| {
            let settings = Program {
                command: command.into(),
                runtime: if file.is_empty() { "" } else { "python" }.into(),
                file_name: file.into(),
                ..Program::default()
            };
            let config = ImageConfig {
                entrypoint: words(entrypoint),
                cmd: words("serve all"),
                working_dir: Some("/app".to_owned()),
                ..ImageConfig::default()
            };
            let found = program(&settings, "a", &config, package);
            found.map(|found| (found.words.join("|"), found.in_package))
        };
        assert_eq!(of("", "", "run", false), Ok(("run|serve|all".into(), false)));
        assert_eq!(of("a 'b c'", "", "run", false), Ok(("run|a|b c".into(), false)));
        assert_eq!(of("a 'b c'", "", "", false), Ok(("sh|-c|a 'b c'".into(), false)));
        assert_eq!(of("a b", "", "run", true), Ok(("sh|-c|a b".into(), true)));
        assert_eq!(of("", "x.py", "run", true), Ok(("python3|x.py".into(), true)));
        assert!(of("a 'b", "", "run", false).unwrap_err().contains("unclosed quote"));
    }
}
