//! From a code's settings to the words that are run. Source: ironworker-v2.md section 7.
//!
//! Not here: whether there is such a program; who starts it finds out.

use std::path::PathBuf;

use bessemer_model::work::{CodeSettings, Job};

use super::stacks::{Stack, Stacks};

/// What a worker finds of this process's environment; the rest is nobody's business.
const PASSED_ON: [&str; 3] = ["PATH", "LANG", "TZ"];

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Program {
    /// Where that is, if not on this machine itself.
    pub root: Option<PathBuf>,
    pub words: Vec<String>,
    /// As `CodeSettings`; commands may be strict about theirs.
    pub old_flags: bool,
    /// It begins where its package is, and not where its image wants.
    pub in_package: bool,
}

/// What to run, or a sentence for the user.
pub(crate) fn of(job: &Job, stacks: &Stacks) -> Result<Program, String> {
    let CodeSettings { image, command, runtime, file_name, old_flags, .. } = &job.settings;
    // What was an image elsewhere may be a stack here.
    let stack = stacks.get(if runtime.is_empty() { image } else { runtime });
    let root = stack.and_then(|stack| stack.root.clone());
    if !command.is_empty() {
        let words = ["sh", "-c", command].map(str::to_owned).into();
        return Ok(Program { root, words, old_flags: false, in_package: true });
    }
    if file_name.is_empty() {
        let code = &job.code;
        return Err(match &**image {
            "" => format!("Code {code} has neither a command nor a file_name; upload it with one"),
            image => format!(
                "Code {code} has neither a command nor a file_name, and this runner has no containers, where \
                 image {image} could say what to run; upload it with a command"
            ),
        });
    }
    let mut words = match stack {
        Some(Stack { words, .. }) => words.clone(),
        None => interpreter(runtime).ok_or_else(|| {
            format!(
                "Runtime {runtime} of code {} is not known on this runner; there are {}sh, python, node, \
                 ruby, php, perl, java, mono and binary, and its operator can add it to runner_stacks",
                job.code,
                stacks.names()
            )
        })?,
    };
    words.push(if words.is_empty() { format!("./{file_name}") } else { file_name.to_string() });
    Ok(Program { root, words, old_flags: *old_flags, in_package: true })
}

/// What every machine may have, whatever its version. No words for files that run by themselves.
pub(crate) fn interpreter(runtime: &str) -> Option<Vec<String>> {
    let name = runtime.split_once('-').map_or(runtime, |(name, _)| name);
    let words: &[&str] = match name {
        "sh" | "bash" | "node" | "php" | "ruby" | "perl" => &[name],
        "python" | "python3" => &["python3"],
        "java" => &["java", "-jar"],
        "mono" => &["mono"],
        "" | "binary" | "go" => &[],
        _ => return None,
    };
    Some(words.iter().map(|word| (*word).to_owned()).collect())
}

/// The environment of every worker.
pub(crate) fn base_env() -> Vec<(String, String)> {
    let of = |name: &&str| Some(((*name).to_owned(), std::env::var(name).ok()?));
    PASSED_ON.iter().filter_map(of).collect()
}

#[cfg(test)]
mod tests {
    use bessemer_model::{CodeName, Millis, TaskId};

    use super::*;

    fn program(command: &str, runtime: &str, file_name: &str) -> Result<String, String> {
        let (command, runtime, file_name) = (command.into(), runtime.into(), file_name.into());
        let (image, old_flags) = ("iron/lisp".into(), true);
        let settings = CodeSettings {
            image,
            command,
            runtime,
            file_name,
            old_flags,
            ..CodeSettings::default()
        };
        let job = Job::new(TaskId(1), CodeName::new("hello"), settings, Millis(1));
        let stacks = ["cobol-85=/srv/cobol/ cobc -xj", "php=php7.4", "iron/lisp=/srv/lisp/ sbcl"];
        let stacks = Stacks::parse(stacks).unwrap();
        of(&job, &stacks).map(|Program { root, words, old_flags, .. }| {
            let root = root.map_or(String::new(), |root| format!("{}: ", root.display()));
            format!("{root}{} {old_flags}", words.join(" "))
        })
    }

    #[test]
    fn a_command_goes_before_a_runtime() {
        assert_eq!(program("ruby hello.rb", "sh", "x").as_deref(), Ok("sh -c ruby hello.rb false"));
        assert_eq!(program("", "sh", "x.sh").as_deref(), Ok("sh x.sh true"));
        assert_eq!(program("", "python", "x.py").as_deref(), Ok("python3 x.py true"));
        assert_eq!(program("", "java", "x.jar").as_deref(), Ok("java -jar x.jar true"));
        assert_eq!(program("", "ruby-2.1", "x.rb").as_deref(), Ok("ruby x.rb true"));
        assert_eq!(program("", "binary", "x").as_deref(), Ok("./x true"));
        assert!(program("", "", "").unwrap_err().contains("neither a command"));
        assert!(
            program("", "cobol", "x")
                .unwrap_err()
                .contains("there are cobol-85, iron/lisp, php, sh")
        );
    }

    #[test]
    fn what_the_operator_says_goes_before_what_is_usual() {
        assert_eq!(program("", "php", "x.php").as_deref(), Ok("php7.4 x.php true"));
        let found = program("", "cobol-85", "x.cob");
        assert_eq!(found.as_deref(), Ok("/srv/cobol/: cobc -xj x.cob true"));
        assert_eq!(program("ls", "cobol-85", "").as_deref(), Ok("/srv/cobol/: sh -c ls false"));
        assert_eq!(program("ls", "", "").as_deref(), Ok("/srv/lisp/: sh -c ls false"), "the image");
    }
}
