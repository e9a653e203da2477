//! From a code's settings to the words that are run. Source: ironworker-v2.md section 7.
//!
//! Not here: whether there is such a program; who starts it finds out.

use std::path::{Path, PathBuf};

use bessemer_model::work::{Job, Program};
use bessemer_shim::script::{Detected, family, interpreter};

use super::stacks::{Stack, Stacks};

/// What a worker finds of this process's environment; the rest is nobody's business.
const PASSED_ON: [&str; 3] = ["PATH", "LANG", "TZ"];

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Launch {
    /// Where that is, if not on this machine itself.
    pub root: Option<PathBuf>,
    pub words: Vec<String>,
    /// As `Spec::plain`.
    pub plain: Option<Vec<String>>,
    /// The directory of its stack's interpreter, which goes first in `PATH`.
    pub bin_dir: Option<PathBuf>,
    /// As `Program`; commands may be strict about theirs.
    pub old_flags: bool,
    /// It begins where its package is, and not where its image wants.
    pub in_package: bool,
}

impl Launch {
    /// A shell command.
    pub fn command(command: &str) -> Launch {
        let words = ["sh", "-c", command].map(str::to_owned).into();
        Launch { words, plain: plain_words(command), in_package: true, ..Launch::default() }
    }

    /// The entry file under `interpreter`. Without one, the shim goes by the file's `#!` line.
    pub fn file(settings: &Program, mut interpreter: Vec<String>) -> Launch {
        let prefix = if interpreter.is_empty() { "./" } else { "" };
        interpreter.push(format!("{prefix}{}", settings.file_name));
        let (words, old_flags) = (interpreter, settings.old_flags);
        Launch { words, old_flags, in_package: true, ..Launch::default() }
    }
}

/// The words of a command that uses no shell syntax except quoting.
fn plain_words(command: &str) -> Option<Vec<String>> {
    let mut quote = None;
    for char in command.chars() {
        match (quote, char) {
            (None, '\'' | '"') => quote = Some(char),
            (Some(open), _) if open == char => quote = None,
            (Some('"'), '$' | '`' | '\\') => return None,
            (None, _) if "|&;<>()$`*?[]{}~#!\n".contains(char) => return None,
            // Only a quote can be escaped, as in the `'it'\''s'` that the CLI writes.
            (None, '\\') => quote = Some('\\'),
            (Some('\\'), '\'') => quote = None,
            (Some('\\'), _) => return None,
            _ => {}
        }
    }
    let words = shlex::split(command).filter(|_| !command.contains("\\\\"))?;
    words.first().is_some_and(|program| !program.contains('=')).then_some(words)
}

/// Whether the entry file decides what runs it.
pub(crate) fn is_self_describing(settings: &Program) -> bool {
    settings.command.is_empty() && settings.runtime.is_empty() && !settings.file_name.is_empty()
}

/// The configured names that a code's stack selects, best first: `ruby-2.1`, then `ruby` unless
/// the runtime is another language.
pub(crate) fn stack_names(settings: &Program) -> impl Iterator<Item = &str> {
    let Program { stack, runtime, .. } = settings;
    let language = family(stack);
    let fits = ["", "sh", "bash", "binary", language].contains(&family(runtime));
    [&**stack].into_iter().chain(fits.then_some(language)).filter(|name| !name.is_empty())
}

/// What to run, or a sentence for the user.
pub(crate) fn of(job: &Job, stacks: &Stacks, detected: Detected) -> Result<Launch, String> {
    let settings = &job.program;
    let Program { image, command, runtime, file_name, .. } = settings;
    let named = stack_names(settings).find_map(|name| Some((name, stacks.get(name)?)));
    // What was an image elsewhere may be a stack here.
    let of_runtime = stacks.get(if runtime.is_empty() { image } else { runtime });
    let of_file = detected.runtime.and_then(|runtime| {
        stacks.get(runtime).or_else(|| stacks.get("sh").filter(|_| runtime == "bash"))
    });
    let stack = named.map(|(_, stack)| stack).or(of_runtime).or(of_file);
    let program = if !command.is_empty() {
        Launch::command(command)
    } else if file_name.is_empty() {
        let code = &job.code;
        return Err(match &**image {
            "" => format!("Code {code} has neither a command nor a file_name; upload it with one"),
            image => format!(
                "Code {code} has neither a command nor a file_name, and this runner has no \
                 container engine to run the default command of image {image}; upload it with a \
                 command"
            ),
        });
    } else {
        // A stack's interpreter runs files of its own language, not the shell wrapper around one.
        let language = detected.runtime.unwrap_or(family(runtime));
        let runs_file = |name: &str| language.is_empty() || family(name) == language;
        let stack = match named {
            _ if detected.has_shebang => None,
            Some((name, stack)) if runs_file(name) => Some(stack),
            Some((_, Stack { root: Some(_), .. })) => None,
            Some(_) | None => of_runtime.or(of_file),
        };
        let words = stack.map(|stack| stack.words.clone()).or_else(|| interpreter(runtime));
        Launch::file(settings, words.ok_or_else(|| unknown_runtime(job, stacks))?)
    };
    let bin_dir = stack.filter(|_| named.is_some() || of_runtime.is_none()).and_then(|stack| {
        let interpreter = Path::new(stack.words.first()?);
        interpreter.parent().filter(|dir| dir.is_absolute()).map(Path::to_owned)
    });
    Ok(Launch { root: stack.and_then(|stack| stack.root.clone()), bin_dir, ..program })
}

fn unknown_runtime(job: &Job, stacks: &Stacks) -> String {
    let configured: String = stacks.names().map(|name| format!("{name}, ")).collect();
    format!(
        "Runtime {} of code {} is unknown on this runner. Use one of {configured}sh, python, \
         node, ruby, php, perl, java, mono and binary, or ask the operator to add it to \
         runner_stacks",
        job.program.runtime, job.code,
    )
}

/// The environment of every worker, with `bin_dir` first in `PATH`.
pub(crate) fn base_env(bin_dir: Option<&Path>) -> Vec<(String, String)> {
    let of = |name: &&str| {
        let value = std::env::var(name).ok()?;
        let first = bin_dir.filter(|_| *name == "PATH").map(|dir| format!("{}:", dir.display()));
        Some(((*name).to_owned(), first.unwrap_or_default() + &value))
    };
    PASSED_ON.iter().filter_map(of).collect()
}

#[cfg(test)]
mod tests {
    use bessemer_model::{CodeName, Millis, TaskId};

    use super::*;

    fn program(command: &str, runtime: &str, file_name: &str) -> Result<String, String> {
        let (command, runtime, file_name) = (command.into(), runtime.into(), file_name.into());
        let (image, old_flags) = ("iron/lisp".into(), true);
        let settings =
            Program { image, command, runtime, file_name, old_flags, ..Program::default() };
        let job = Job::new(TaskId(1), CodeName::new("hello"), settings, Millis(1));
        let stacks = ["cobol-85=/srv/cobol/ cobc -xj", "php=php7.4", "iron/lisp=/srv/lisp/ sbcl"];
        let stacks = Stacks::parse(stacks).unwrap();
        of(&job, &stacks, Detected::default()).map(|Launch { root, words, old_flags, .. }| {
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
            program("", "cobol", "x").unwrap_err().contains("one of cobol-85, iron/lisp, php, sh")
        );
    }

    #[test]
    fn a_stack_selects_the_root_and_runs_its_own_language() {
        let stacks = ["ruby-2.1=/srv/r21/ ruby -W0", "ruby=/srv/r3/ ruby", "python=/srv/py/ py"];
        let stacks = Stacks::parse(stacks).unwrap();
        let run = |stack: &str, runtime: &str, detected| {
            let (stack, runtime, file_name) = (stack.into(), runtime.into(), "f".into());
            let settings = Program { stack, runtime, file_name, ..Program::default() };
            let job = Job::new(TaskId(1), CodeName::new("hello"), settings, Millis(1));
            let Launch { root, words, .. } = of(&job, &stacks, detected).unwrap();
            format!("{} {}", root.unwrap_or_default().display(), words.join(" "))
        };
        let none = Detected::default();
        assert_eq!(run("ruby-2.1", "sh", none), "/srv/r21/ sh f");
        assert_eq!(run("ruby-2.1", "ruby", none), "/srv/r21/ ruby -W0 f");
        assert_eq!(run("ruby-1.9", "sh", none), "/srv/r3/ sh f");
        assert_eq!(run("ruby-1.9", "node", none), " node f");
        assert_eq!(run("scala-2.9", "sh", none), " sh f");
        let python = |has_shebang| Detected { runtime: Some("python"), has_shebang };
        assert_eq!(run("", "", python(false)), "/srv/py/ py f");
        assert_eq!(run("", "", python(true)), "/srv/py/ ./f");
    }

    #[test]
    fn only_commands_without_shell_syntax_are_plain() {
        let plain = |command| plain_words(command).map(|words| words.join("|"));
        assert_eq!(plain("app --n=1 'a $b' \"c d\"").as_deref(), Some("app|--n=1|a $b|c d"));
        assert_eq!(plain(r"app 'it'\''s'").as_deref(), Some("app|it's"));
        for command in ["A=1 app", "app $A", "app \"$A\"", "a; b", "a\nb", "app *", "app 'a", ""] {
            assert_eq!(plain(command), None, "{command}");
        }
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
