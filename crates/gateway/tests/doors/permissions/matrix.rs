//! Every operation on every API against every kind of identity.
//!
//! The operations are those of `SPECS` and of the routers; their rules are in `rules.txt`. A
//! refused request must propose nothing but its audit record, and an allowed one must succeed.

use bessemer_model::alert::{AlertDirection, AlertKind, AlertRule, AlertsPatch};
use bessemer_model::push::{PushPatch, Subscriber, SubscribersPatch};
use bessemer_model::work::application::{ApplicationUpdate, OwnedResource, ResourceKind};
use bessemer_model::work::deployment::DeploymentReport;
use bessemer_model::work::{Login, PoolSettings};
use bessemer_model::{
    AuditRecord, Millis, PoolName, QueueName, QueuePatch, Role, RunnerId, TaskId, WorkCommand,
};
use bessemer_service::{AssignEgress, Caller, NewMove, ReleaseEgress, Reserve};
use bessemer_wire_core::Message as _;
use bessemer_wire_core::http::read_parameters;
use bessemer_wire_core::json::{self, Side};
use bessemer_wire_core::operation::{Action, Admission, Operation, Resource, Routed, SPECS, Spec};
use bessemer_wire_core::v1::*;
use tonic::Code;
use tonic::transport::Channel;

use super::fixture::{BOOT, Fixture, RUNNER};
use super::identities::{self, Identity, Verdict};
use super::{console, transport};
use crate::push::receiver;
use crate::uploads::zip_of;

const RULES: &str = include_str!("rules.txt");
/// Sent as a secret and as a password.
const VALUE: &str = "correct-horse-battery";

/// The lines of `RULES`, as columns.
fn lines() -> impl Iterator<Item = [&'static str; 4]> {
    RULES.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(|line| {
        let mut columns = line.split('|').map(str::trim);
        [(); 4].map(|()| columns.next().unwrap_or_default())
    })
}

#[derive(Clone, Copy)]
struct Case {
    /// An HTTP method, `ANY` or `GRPC`.
    method: &'static str,
    /// With placeholders, and maybe a query.
    path: &'static str,
    body: &'static str,
    rule: &'static str,
    /// The native operation that it is, or stands for.
    spec: Option<&'static Spec>,
    /// Of an allowed request that cannot succeed.
    status: Option<u16>,
    /// It is sent to `/ui/api`, with the cookie of a sign-in.
    is_console: bool,
}

fn operation(spec: &'static Spec) -> Case {
    let line = lines().find(|[name, ..]| *name == spec.name);
    let [_, rule, body, _] = line.unwrap_or_else(|| panic!("{} needs a rule", spec.rpc));
    Case {
        method: "GRPC",
        path: spec.rpc,
        body,
        rule,
        spec: Some(spec),
        status: None,
        is_console: false,
    }
}

fn cases() -> Vec<Case> {
    let routed = SPECS.iter().filter_map(|spec| {
        spec.route.map(|route| Case { method: route.method, path: route.path, ..operation(spec) })
    });
    let others = lines().filter_map(|[route, like, body, status]| {
        let (method, path) = route.split_once(' ')?;
        let spec = SPECS.iter().find(|spec| spec.name == like);
        let rule = spec.map_or(like, |spec| operation(spec).rule);
        Some(Case {
            method,
            path,
            body,
            rule,
            spec,
            status: status.parse().ok(),
            is_console: false,
        })
    });
    SPECS.iter().map(operation).chain(routed).chain(others).collect()
}

impl Case {
    fn name(&self) -> &'static str {
        self.spec.map_or("", |spec| spec.name)
    }

    /// Whether it changes credentials or settings, as opposed to using queues and tasks.
    fn is_administrative(&self) -> bool {
        self.spec.is_some_and(|spec| {
            use Action::{Administer, Deploy, Erase, Limit, Manage, Operate};
            matches!(spec.action, Deploy | Manage | Administer | Operate | Erase | Limit)
                && (spec.resource != Resource::Task || spec.action == Erase)
                && (spec.admission != Admission::Query || spec.name == "pool_token")
        })
    }

    /// The action of the one audit record that a success leaves.
    fn audited_as(&self) -> Option<&'static str> {
        match self.name() {
            name @ ("kick" | "start_move" | "cancel_move") => Some(name),
            "rollback_code" => Some("put_code"),
            // The sample has nothing to restore, so it only takes the lock.
            "rollback_application" => Some("update_application"),
            "put_cluster_notification" | "mute_notification" | "mute_cluster_notification" => {
                Some("put_notification")
            }
            "delete_cluster_notification" => Some("delete_notification"),
            "test_cluster_notification" => Some("test_notification"),
            "patch_schedule" => Some("update_schedule"),
            "add_subscribers"
            | "replace_subscribers"
            | "remove_subscriber"
            | "add_alerts"
            | "replace_alerts"
            | "remove_alert" => Some("put_queue"),
            // The cluster has the newest version already, so nothing changes.
            "cluster_upgrade" => None,
            name => self.is_administrative().then_some(name),
        }
    }

    fn verdict(&self, identity: &Identity) -> Verdict {
        match self.path.contains("token={bearer}") && identity.is_broad() {
            true => Verdict::Forbidden,
            false => identity.verdict(self.rule),
        }
    }

    /// This route may be refused before the body tells a clear from an ack.
    fn is_ambiguous(&self) -> bool {
        (self.method, self.path) == ("DELETE", "/3/projects/{project}/queues/{queue}/messages")
    }
}

/// Creates the notification that `operation` concerns, and returns its placeholders.
async fn subscribe(fixture: &Fixture, operation: &str) -> [(&'static str, String); 2] {
    let scope = (!operation.contains("cluster")).then_some(fixture.project());
    let receiver = receiver(&fixture.server);
    let url = Some(format!("{receiver}?first-{VALUE}"));
    let change = bessemer_service::SubscriptionChange { url, ..Default::default() };
    fixture.service().put_subscription(Caller::admin(), scope, "n", change, None).await.unwrap();
    [("notification", "n".into()), ("receiver", receiver)]
}

async fn prepare_egress(fixture: &Fixture) {
    let (service, admin, project) = (fixture.service(), Caller::admin(), fixture.project());
    // The fixture's runner takes no task of a project with egress settings.
    service.release_egress(admin, ReleaseEgress::All(project.clone())).await.unwrap();
    service.set_egress_rules(admin, project, Default::default()).await.unwrap();
    let (set, addresses) = (Some("spare".into()), ["203.0.113.8".parse().unwrap()].into());
    let spare = AssignEgress { set, addresses, ..AssignEgress::default() };
    service.assign_egress(admin, spare).await.unwrap();
}

/// Objects that requests refer to, by placeholder.
struct Objects {
    names: Vec<(&'static str, String)>,
    task: TaskId,
    package: u64,
}

impl Objects {
    /// New ones, whose names have `number`.
    async fn create(fixture: &Fixture, case: &Case, number: usize) -> Objects {
        let (service, admin, project) = (fixture.service(), Caller::admin(), fixture.project());
        let (queue, code) = (format!("mine-queue-{number}"), format!("mine-code-{number}"));
        if case.name().contains("egress") {
            prepare_egress(fixture).await;
        }
        if case.name().ends_with("_runner") {
            // Not the fixture's own runner, which must go on taking tasks.
            let (runner, pools) = (RunnerId::new("idle"), vec![PoolName::new("idle")]);
            let (boot, seen, slots, capabilities) = (BOOT, 0, 1, None);
            fixture.apply(WorkCommand::JoinRunner {
                runner,
                boot,
                seen,
                slots,
                pools,
                capabilities,
            });
        }
        if case.name() == "rewind_clock" {
            fixture.server.world.node.pass(5_000);
        }
        let of_queue = Objects::create_queue(fixture, case, &queue).await;
        let package = fixture.code_with_package(&code).await.0;
        let code_id = fixture.code(&code, &[]).await;
        let task = fixture.running(&code).await;
        fixture.log(task, 0, "a line");
        if matches!(
            case.name(),
            "task_log"
                | "retry_task"
                | "retry_tasks"
                | "task_result"
                | "delete_task"
                | "delete_tasks"
        ) {
            fixture.end(task);
        }
        let token = match case.name() {
            "revoke_operator_token" => fixture.operator().await,
            _ => fixture.role(Role::Reader).await,
        };
        fixture.secret("DB").await;
        let login = Login { user: "u".into(), password: VALUE.into() };
        service.put_login(admin, project, "registry.test", &login, None).await.unwrap();
        service.put_pool(admin, &PoolName::new("gpu"), PoolSettings::default()).await.unwrap();
        let mut names = vec![
            ("schedule", fixture.schedule(&code).await.to_string()),
            ("queue", queue),
            ("code", code),
            ("code_id", code_id.to_string()),
            ("task", task.to_string()),
            ("token", token.id.to_string()),
        ];
        let code = format!("mine-code-{number}");
        match case.name() {
            "revoke_access_key" => {
                let new = bessemer_service::NewToken::new("key", Role::Reader);
                let key = service.create_access_key(admin, project, new, None).await.unwrap();
                names.push(("access_key", key.id.to_string()));
            }
            name if name.contains("task_group") => {
                let is_complete = matches!(name, "delete_task_group" | "retry_task_group");
                super::task_groups::create(fixture, &code, is_complete).await;
                names.push(("group", code));
            }
            "update_application"
            | "delete_application"
            | "list_deployments"
            | "rollback_application" => {
                let own = vec![OwnedResource { kind: ResourceKind::Code, name: code[..].into() }];
                let (name, lock_id) = (code[..].into(), "first".into());
                let deployment = Some(DeploymentReport {
                    complete: true,
                    changes_omitted: 1,
                    ..Default::default()
                });
                let update =
                    ApplicationUpdate { name, lock_id, own, deployment, ..Default::default() };
                service.update_application(admin, project, update, None).await.unwrap();
                names.push(("application", code));
            }
            "end_runner_graces" | "end_worker_graces" => {
                let name = format!("dead-{number}");
                fixture.lose_runner_and_worker(&name);
                names.extend([("runner", name.clone()), ("worker", name)]);
            }
            "pause_worker_version" | "resume_worker_version" => {
                fixture.join_worker(&code, "v1");
                names.extend([("application", code), ("version", "v1".into())]);
            }
            name if name.contains("_limit") && name != "set_code_limits" => {
                let (name, patch) = (code[..].into(), Default::default());
                let put = bessemer_model::work::LimitCommand::Put { name, patch, paused: None };
                service.change_limit(admin, project, put, None).await.unwrap();
                names.push(("limit", code));
            }
            name if name.contains("notification") => names.extend(subscribe(fixture, name).await),
            "get_invocation" => names.push(("invocation", fixture.invocation(&code).await)),
            "invoke_code" | "delete_route" => names.push(("path", fixture.route(&code).await)),
            _ => {}
        }
        let fixed = [
            ("project", "p"),
            ("secret", "DB"),
            ("reference", "mine-reference"),
            ("value", VALUE),
            ("registry", "registry.test"),
            ("pool", "gpu"),
            ("runner", "idle"),
            ("cluster", "gpu"),
            ("subscriber", "s"),
            ("rest", "terminate"),
        ];
        names.extend(fixed.map(|(name, value)| (name, value.to_owned())));
        names.extend(of_queue);
        Objects { names, task, package }
    }

    /// A push queue with a message if the case needs one, and otherwise a pull queue with an alert
    /// and a reserved message.
    async fn create_queue(
        fixture: &Fixture,
        case: &Case,
        queue: &str,
    ) -> Vec<(&'static str, String)> {
        let (service, admin, project) = (fixture.service(), Caller::admin(), fixture.project());
        let (name, mut patch) = (QueueName::new(queue), QueuePatch::default());
        if case.name().contains("subscriber") || case.name() == "push_status" {
            let receiver = receiver(&fixture.server);
            let subscribers = ["s", "t"].map(|name| Subscriber::new(name, &receiver));
            let subscribers = Some(SubscribersPatch::Replace(subscribers.into()));
            patch.push = Some(Box::new(PushPatch { subscribers, ..PushPatch::default() }));
            service.put_queue(admin, project, name, patch, None).await.unwrap();
            return vec![
                ("receiver", receiver),
                ("message", fixture.server.post(queue, "a").await),
            ];
        }
        patch.alerts = Some(AlertsPatch::Add(vec![AlertRule {
            kind: AlertKind::Fixed,
            direction: AlertDirection::Ascending,
            trigger: 1000,
            queue: QueueName::new("alerts"),
            snooze: Millis::ZERO,
        }]));
        let put = service.put_queue(admin, project, name.clone(), patch, None).await.unwrap();
        if case.name() == "delete_empty_queue" {
            return Vec::new();
        }
        fixture.server.world.node.post(project, queue, &["reserved", "ready"]);
        let ask = Reserve { count: 1, timeout: None, delete: false, wait: Millis::ZERO };
        let mut held = service.reserve(admin, project, &name, ask, None).await.unwrap();
        held.undo.take().expect("a guard").delivered();
        if matches!(case.name(), "start_move" | "cancel_move") {
            fixture.server.world.node.post(project, &format!("{queue}-alerts"), &[]);
        }
        if case.name() == "cancel_move" {
            fixture.server.world.node.post(project, queue, &["waiting"; 100]);
            let target = Some(QueueName::new(format!("{queue}-alerts")));
            let new = NewMove { target, per_second: Some(1), ..NewMove::default() };
            let task = service.start_move(admin, project, name, new, None).await.unwrap();
            return vec![("move_task", task.id.to_string())];
        }
        if case.name() == "kick_message" {
            let (message, reservation) = (held.messages[0].id, held.messages[0].reservation);
            let bury = bessemer_model::Action::Bury { reservation, priority: None };
            service.change(admin, project, name, message, bury, None).await.unwrap();
        }
        vec![
            ("alert", put.0.alerts[0].id.to_string()),
            ("message", held.messages[0].id.to_string()),
            ("reservation", held.messages[0].reservation.to_string()),
        ]
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.names.iter().find(|(known, _)| *known == name).map(|(_, value)| value.as_str())
    }

    fn fill(&self, template: &str) -> String {
        let replace =
            |text: String, (name, value): &(_, String)| text.replace(&format!("{{{name}}}"), value);
        self.names.iter().fold(template.to_owned(), replace)
    }

    /// The request that the route of `O` reads from `body` and a path with these objects.
    fn request<O: Routed>(&self, body: &str) -> O {
        let mut request = O::default();
        if !body.is_empty() {
            let read = json::read(&self.fill(body), request.body(), Side::Request);
            read.unwrap_or_else(|error| panic!("{}: {error}", O::SPEC.name));
        }
        read_parameters(&mut request, |name| self.get(name), |_| None).expect("a valid path");
        request
    }

    /// The encoded message of a gRPC case.
    fn message(&self, case: &Case) -> Vec<u8> {
        macro_rules! routed {
            ([$($request:ty,)*] $other:tt) => {$(
                if case.path == <$request>::SPEC.rpc {
                    return self.request::<$request>(case.body).encode_to_vec();
                }
            )*};
        }
        bessemer_wire_core::with_operations!(routed);
        routed!([PutCodeRequest, GetPackageRequest, FollowLogRequest,] []);
        routed!([GetTaskResultRequest, GetInvocationRequest, CreateBackupRequest,] []);
        let (project, queue) = ("p".to_owned(), self.fill("{queue}"));
        let start =
            |runner: &str| Some(RunnerStart { group: 0, runner: runner.into(), boot: BOOT });
        let (task, package) = (self.task.0, self.package);
        match case.name() {
            "produce" => {
                let messages = vec![NewMessage::default()];
                ProduceRequest { project, queue, messages, ..Default::default() }.encode_to_vec()
            }
            "consume" => ConsumeRequest { project, queue, window: Some(1), ..Default::default() }
                .encode_to_vec(),
            "invoke_code" => {
                InvokeCodeRequest { wait_ms: Some(0), ..self.request("") }.encode_to_vec()
            }
            "put_code" => {
                let (put, zip) = (Some(self.request(case.body)), zip_of(10));
                UploadCodeRequest { put, package_bytes: zip.len() as u64, part: zip.into() }
                    .encode_to_vec()
            }
            "runner_groups" => GetGroupsRequest {}.encode_to_vec(),
            "runner_join" => {
                let (start, pools) = (start("b"), vec!["default".into()]);
                RunnerJoinRequest {
                    start,
                    boot: BOOT,
                    slots: 1,
                    pools,
                    capabilities: crate::runners::current_release(),
                    ..Default::default()
                }
                .encode_to_vec()
            }
            "runner_held" => {
                RunnerHeldRequest { start: start(RUNNER), with_jobs: true, allow_partial: false }
                    .encode_to_vec()
            }
            "runner_job" => {
                GetJobRequest { start: start(RUNNER), task, attempt: 1 }.encode_to_vec()
            }
            "runner_warm_plan" => {
                GetWarmPlanRequest { start: start(RUNNER), versions: Vec::new() }.encode_to_vec()
            }
            "runner_tunnel" => {
                let kind = start(RUNNER).map(tunnel_frame::Kind::Worker);
                TunnelFrame { stream: 0, kind }.encode_to_vec()
            }
            "runner_package" => {
                RunnerPackageRequest { start: start(RUNNER), package, skip: 0 }.encode_to_vec()
            }
            "runner_report" => {
                let event = Some(attempt_report::Event::Lost(AttemptLost::default()));
                let reports = vec![AttemptReport { task, attempt: 1, incarnation: 1, event }];
                RunnerReportRequest { start: start(RUNNER), reports }.encode_to_vec()
            }
            // Field 7 of a reflection request, `list_services`. A health check ignores it.
            "" => vec![7 << 3 | 2, 0],
            _ => panic!("{} needs a request here", case.path),
        }
    }
}

/// Whether the first response of a gRPC call reports a success, for calls that fail inside it.
fn is_success(case: &Case, response: &[u8]) -> bool {
    match case.name() {
        "produce" => ProduceResponse::decode(response).unwrap().outcomes[0].problem.is_none(),
        "consume" => ConsumeResponse::decode(response).unwrap().deliveries.len() == 1,
        "runner_job" => GetJobResponse::decode(response).unwrap().job.is_some(),
        "runner_report" => RunnerReportResponse::decode(response).unwrap().accepted == [true],
        _ => true,
    }
}

/// A server on which one case runs.
struct Run {
    case: Case,
    fixture: Fixture,
    channel: Channel,
    identities: Vec<Identity>,
    objects: Objects,
}

impl Run {
    async fn start(case: Case) -> Run {
        let fixture = Fixture::start().await;
        let identities = identities::all(&fixture).await;
        let objects = Objects::create(&fixture, &case, 0).await;
        Run { case, channel: fixture.server.channel(), fixture, identities, objects }
    }

    /// `Err` describes a response that is neither a success nor a refusal.
    async fn send(&self, token: Option<&str>) -> Result<Verdict, String> {
        let Run { case, objects, .. } = self;
        if case.method == "GRPC" {
            let (message, stays_open) = (objects.message(case), case.name() == "consume");
            let call = transport::grpc(self.channel.clone(), token, case.path, message, stays_open);
            return match call.await {
                Ok(response) if is_success(case, &response) => Ok(Verdict::Allowed),
                Err(status) if status.code() == Code::Unauthenticated => Ok(Verdict::Unauthorized),
                Err(status) if status.code() == Code::PermissionDenied => Ok(Verdict::Forbidden),
                other => Err(format!("{:?}", other.map_err(|status| status.message().to_owned()))),
            };
        }
        let in_url: String =
            form_urlencoded::byte_serialize(token.unwrap_or_default().as_bytes()).collect();
        let mut path = objects.fill(case.path).replace("{bearer}", &in_url);
        if path.ends_with("/invoke") {
            // Nothing runs the task.
            path += "?wait_ms=0";
        }
        let token = token.filter(|_| !case.path.contains("{bearer}"));
        let method = if case.method == "ANY" { "POST" } else { case.method };
        let body = objects.fill(case.body);
        let server = &self.fixture.server;
        let answer = if case.is_console || case.rule == "sign-in" {
            let signed_in = console::sign_in(server, token.unwrap_or_default()).await;
            if signed_in.status != 200 || (method, path.as_str()) == ("POST", "/ui/session") {
                signed_in
            } else {
                let path = if case.is_console { format!("/ui/api{path}") } else { path };
                let headers = console::signed(&signed_in) + "Content-Type: application/json\r\n";
                console::send(server, method, &path, &headers, &body).await
            }
        } else {
            transport::http(server, token, method, &path, &body).await
        };
        let text = String::from_utf8_lossy(&answer.body);
        match answer.status {
            _ if text.contains(VALUE) => Err(format!("a secret in {text}")),
            status if case.status.map_or(status < 300, |own| own == status) => Ok(Verdict::Allowed),
            401 => Ok(Verdict::Unauthorized),
            // The Iron APIs have no error codes, and use 403 for stale reservations and quotas too.
            403 if text.contains("token") || method == "HEAD" => Ok(Verdict::Forbidden),
            403 if text.contains("your role") => Ok(Verdict::Forbidden),
            status => Err(format!("{status} {text}")),
        }
    }

    /// Returns whether the request was proposed.
    async fn check(&self, identity: &Identity) -> Result<bool, String> {
        let (case, expected) = (&self.case, self.case.verdict(identity));
        let mark = self.fixture.mark().await;
        let verdict = self.send(identity.token.as_deref()).await?;
        if verdict != expected {
            return Err(format!("{verdict:?} instead of {expected:?}"));
        }
        let (proposals, records) = self.fixture.since(mark).await;
        // A move task proposes its steps meanwhile. Its audit record shows a start or a cancel.
        let is_quiet = !matches!(case.name(), "start_move" | "cancel_move");
        if verdict != Verdict::Allowed && is_quiet && proposals != records.len() as u64 {
            return Err("the refused request changed something".into());
        }
        let audited_as = match (case.method, case.path) {
            ("DELETE", "/ui/session") if identity.is_person() => Some("sign_out"),
            _ => case.audited_as(),
        };
        let (count, result) = match verdict {
            Verdict::Allowed => (usize::from(audited_as.is_some()), "ok"),
            // Only the refusal of its target is recorded.
            _ if case.name() == "start_move" => (records.len().min(1), "Forbidden"),
            _ if identity.actor.is_empty() || !case.is_administrative() => (0, ""),
            _ if case.is_ambiguous() => (records.len().min(1), "Forbidden"),
            _ => (1, "Forbidden"),
        };
        let fits = |AuditRecord { event, .. }: &AuditRecord| {
            (&*event.actor, &*event.address, &*event.result)
                == (&identity.actor, "127.0.0.1", result)
                && (verdict != Verdict::Allowed || Some(&*event.action) == audited_as)
                && !format!("{event:?}").contains(VALUE)
        };
        if records.len() != count || !records.iter().all(fits) {
            return Err(format!("{verdict:?} must leave {count} audit records, not {records:?}"));
        }
        Ok(proposals > 0)
    }
}

/// What went wrong with `case`, by identity.
async fn failures(case: Case) -> Vec<String> {
    let mut run = Run::start(case).await;
    // Refusals first: they leave the objects as they are.
    let mut order: Vec<usize> = (0..run.identities.len()).collect();
    order.sort_by_key(|place| case.verdict(&run.identities[*place]) == Verdict::Allowed);
    order.retain(|place| !(case.is_console && run.identities[*place].is_task()));
    let (mut failures, mut is_used) = (Vec::new(), false);
    for place in order {
        if is_used && case.name() == "delete_project" {
            run = Run::start(case).await;
        } else if is_used {
            run.objects = Objects::create(&run.fixture, &case, place + 1).await;
        }
        let identity = &run.identities[place];
        let evicts = matches!(case.name(), "assign_egress" | "set_egress_rules");
        if evicts && case.verdict(identity) == Verdict::Allowed {
            // The request would wait 10 s for the runner to stop them.
            run.fixture.end_all_tasks();
        }
        let checked = run.check(identity).await;
        is_used = checked != Ok(false) && case.verdict(identity) == Verdict::Allowed;
        if let Err(why) = checked {
            failures.push(format!("{} {}, {}: {why}", case.method, case.path, identity.label));
        }
    }
    failures
}

async fn check_all(api: &str) {
    let api_of = |case: &Case| {
        let starts = ["/bessemer.", "/v1/", "/3/", "/2/"];
        starts.into_iter().find(|start| case.path.starts_with(start)).unwrap_or_default()
    };
    check_cases(cases().into_iter().filter(|case| api_of(case) == api).collect()).await;
}

async fn check_cases(cases: Vec<Case>) {
    assert!(!cases.is_empty());
    let mut all = Vec::new();
    for case in cases {
        all.extend(Box::pin(failures(case)).await);
    }
    assert!(all.is_empty(), "{}", all.join("\n"));
}

#[tokio::test]
async fn grpc() {
    check_all("/bessemer.").await;
}

#[tokio::test]
async fn v1() {
    check_all("/v1/").await;
}

#[tokio::test]
async fn v1_through_the_console() {
    let is_operation = |case: &Case| {
        case.path.starts_with("/v1/") && case.spec.is_some() && !case.path.contains('?')
    };
    let cases = cases().into_iter().filter(is_operation);
    // A runner cannot sign in.
    let cases = cases.map(|case| match case.rule {
        "scale" => Case { rule: "operator", ..case },
        _ => case,
    });
    check_cases(cases.map(|case| Case { is_console: true, ..case }).collect()).await;
}

#[tokio::test]
async fn iron_mq() {
    check_all("/3/").await;
}

#[tokio::test]
async fn iron_worker() {
    check_all("/2/").await;
}

#[tokio::test]
async fn probes_and_reflection() {
    check_all("").await;
}

#[tokio::test]
async fn every_route_has_a_rule_and_every_rule_a_route() {
    let cases = cases();
    let routes = bessemer_gateway::routes(bessemer_harness::World::start().service);
    let is = |case: &Case, (method, path): &(&str, String)| {
        case.method == *method && case.path.split('?').next() == Some(path)
    };
    for route in &routes {
        assert!(cases.iter().any(|case| is(case, route)), "{route:?} needs a line in rules.txt");
    }
    for case in cases.iter().filter(|case| case.spec.is_none_or(|spec| spec.rpc != case.path)) {
        // The listener responds to probes before it routes.
        let is_probe = ["/livez", "/readyz"].contains(&case.path);
        assert!(is_probe || routes.iter().any(|route| is(case, route)), "{} is gone", case.path);
    }
    for [name, ..] in lines().filter(|[name, ..]| !name.contains(' ')) {
        assert!(SPECS.iter().any(|spec| spec.name == name), "{name} is gone");
    }
}
