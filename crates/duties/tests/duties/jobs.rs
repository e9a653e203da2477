//! The secrets, registry login and credential that a job is given.

use std::sync::Arc;

use bessemer_duties::{Desk, EncryptionKey, Keyring, Owner, Secrets, TaskToken};
use bessemer_harness::{TestNode, TestRuntime};
use bessemer_model::work::{
    CodeSettings, Job, JobProblem, Login, NewTask, Program, SealedLogin, WorkCommand, WorkOutcome,
};
use bessemer_model::{
    AttemptId, CodeName, Command, Millis, Outcome, Permission, PoolName, ProjectId, Quota, Request,
    ScopedAction, SecurityCommand, TaskId,
};
use bessemer_seam::consensus::Consensus;
use bessemer_seam::dispatcher::Dispatcher;

struct World {
    node: Arc<TestNode>,
    keyring: Keyring,
    desk: Desk,
    project: ProjectId,
}

fn key(number: u8) -> EncryptionKey {
    EncryptionKey::new([number; 32])
}

impl World {
    fn start() -> World {
        let (node, keyring) = (TestNode::new(), Keyring::new(Some(Secrets::of("token"))));
        keyring.replace(vec![key(1)]);
        let project = node.create_project("p", Quota::default());
        let desk = Desk::new(node.clone(), TestRuntime::shared(), keyring.clone());
        World { node, keyring, desk, project }
    }

    fn apply(&self, command: Command) -> Outcome {
        let request = Request { project: self.project.clone(), retry: None, origin: None, command };
        self.node.apply(request).unwrap()
    }

    fn set(&self, key: &EncryptionKey, name: &str, value: &str) {
        let ciphertext = key.encrypt(Owner::Secret { project: &self.project, name }, value);
        self.apply(Command::Security(SecurityCommand::PutSecret { name: name.into(), ciphertext }));
    }

    /// A task of a new revision.
    fn submit(&self, secrets: &[&str], allow: &[Permission]) -> TaskId {
        let (secrets, allow) = (secrets.iter().map(|&name| name.into()).collect(), allow.into());
        let settings = CodeSettings {
            program: Program { image: "r.io/app".into(), secrets, allow, ..Program::default() },
            ..Default::default()
        };
        let (name, settings) = (CodeName::new("hello"), Box::new(settings));
        let task = NewTask {
            code: name.clone(),
            payload: Vec::new(),
            priority: None,
            timeout: Millis(1_000),
            delay: Millis::ZERO,
            pool: PoolName::new("default"),
            label: "".into(),
            trace: None,
            options: Default::default(),
        };
        self.apply(Command::Work(WorkCommand::PutCode { name, settings, upload: Box::default() }));
        match self.apply(Command::Work(WorkCommand::SubmitTasks { tasks: vec![task] })) {
            Outcome::Work(WorkOutcome::Submitted { ids }) => ids[0],
            other => panic!("{other:?}"),
        }
    }

    async fn job(&self, task: TaskId) -> Job {
        self.desk.job(task, 1).await.unwrap()
    }
}

fn secrets(job: &Job) -> Vec<(&str, &str)> {
    job.secrets.iter().map(|(name, value)| (&**name, &*value.0)).collect()
}

#[tokio::test]
async fn a_job_gets_the_newest_values_of_its_own_secrets_only() {
    let mut world = World::start();
    for (name, value) in [("A", "stale"), ("B", "hunter2"), ("UNUSED", "c")] {
        world.set(&key(1), name, value);
    }
    let task = world.submit(&["A", "B"], &[]);
    world.set(&key(1), "A", "line one\nline two");
    world.project = world.node.create_project("other", Quota::default());
    world.set(&key(1), "A", "foreign");
    let job = world.job(task).await;
    assert_eq!(secrets(&job), [("A", "line one\nline two"), ("B", "hunter2")]);
    assert_eq!(job.problem, None);
    let shown = format!("{job:?}");
    assert!(!shown.contains("hunter2") && !shown.contains("bsm_task"), "{shown}");
}

#[tokio::test]
async fn a_deleted_secret_fails_the_task_until_it_is_set_again() {
    let world = World::start();
    world.set(&key(1), "A", "a");
    world.set(&key(1), "B", "b");
    let task = world.submit(&["A", "B"], &[]);
    world.apply(Command::Security(SecurityCommand::DeleteSecret { name: "B".into() }));
    let job = world.job(task).await;
    assert_eq!(secrets(&job), []);
    assert!(matches!(job.problem, Some(JobProblem::Task(why)) if why.contains("secret set B")));
    world.set(&key(1), "B", "again");
    assert_eq!(secrets(&world.job(task).await), [("A", "a"), ("B", "again")]);
}

#[tokio::test]
async fn a_node_without_the_key_passes_the_task_on_until_it_has_the_key() {
    let world = World::start();
    world.set(&key(1), "A", "a");
    world.apply(Command::Security(SecurityCommand::ActivateKey {
        key: key(2).id(),
        from: Some(key(1).id()),
    }));
    world.set(&key(2), "B", "b");
    let (task, plain) = (world.submit(&["A", "B"], &[]), world.submit(&[], &[]));
    let (job, missing) = (world.job(task).await, key(2).id().to_string());
    assert_eq!(secrets(&job), []);
    assert!(matches!(job.problem, Some(JobProblem::Node(why)) if why.contains(&missing)));
    assert_eq!(world.job(plain).await.problem, None);
    world.keyring.replace(vec![key(2), key(1)]);
    assert_eq!(secrets(&world.job(task).await), [("A", "a"), ("B", "b")]);
}

#[tokio::test]
async fn a_login_is_decrypted_with_the_admin_token_or_its_key_and_is_optional() {
    let world = World::start();
    let task = world.submit(&[], &[]);
    let login = Login { user: "me".into(), password: "hunter2".into() };
    let put = |login| world.apply(Command::Work(WorkCommand::PutLogin { login }));
    put(Secrets::of("another token").seal("r.io", &login));
    assert_eq!(world.job(task).await.login, None);
    put(Secrets::of("token").seal("r.io", &login));
    world.set(&key(1), "A", "activates the key");
    assert_eq!(world.job(task).await.login.as_ref(), Some(&login));

    let owner = Owner::Login { project: &world.project, registry: "r.io", user: "me" };
    let sealed = key(1).encrypt(owner, "newer");
    put(SealedLogin { registry: "r.io".into(), user: "me".into(), sealed });
    assert_eq!(&*world.job(task).await.login.unwrap().password, "newer");
    world.keyring.replace(vec![key(2)]);
    let job = world.job(task).await;
    assert_eq!((job.login, job.problem), (None, None));
}

#[tokio::test]
async fn each_attempt_has_its_own_token_which_every_node_can_verify() {
    let world = World::start();
    let plain = world.submit(&[], &[]);
    let allowed = world.submit(&[], &[Permission::all(ScopedAction::Post)]);
    let keyring = Keyring::default();
    keyring.replace(vec![key(2), key(1)]);
    let other = Desk::new(world.node.clone(), TestRuntime::shared(), keyring.clone());
    let (tokens, group): (_, &dyn Consensus) = (other.tokens().await.unwrap(), &*world.node);
    let is_genuine = |text: &str| {
        let token = TaskToken::parse(text);
        token.is_some_and(|token| group.find(|rows| tokens.is_genuine(rows, &token)).unwrap())
    };
    let mut issued = Vec::new();
    for (task, number) in [(plain, 1), (plain, 2), (allowed, 1)] {
        let credential = world.desk.job(task, number).await.unwrap().credential.unwrap();
        assert_eq!((&credential.project, credential.for_iron), (&world.project, task == allowed));
        let token = credential.token.0;
        assert_eq!(TaskToken::parse(&token).unwrap().attempt, AttemptId { task, number });
        assert!(is_genuine(&token) && !is_genuine(&token[..token.len() - 1]));
        issued.push(token);
    }
    let (_, mac) = issued[0].rsplit_once('_').unwrap();
    for token in &issued[1..] {
        let (attempt, _) = token.rsplit_once('_').unwrap();
        assert!(!is_genuine(&format!("{attempt}_{mac}")), "a MAC is of one attempt");
    }
    for keys in [vec![key(2)], Vec::new()] {
        keyring.replace(keys);
        assert!(!is_genuine(&issued[0]), "the replicated state alone does not yield the MAC");
    }
}
