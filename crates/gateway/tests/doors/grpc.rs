//! gRPC calls from outside: every service, by the generated clients.

use std::sync::atomic::Ordering;

use bessemer_harness::ADMIN;
use bessemer_model::{NodeId, Quota};
use bessemer_seam::consensus::MembershipChange;
use bessemer_wire_core::v1::cluster_service_client::ClusterServiceClient;
use bessemer_wire_core::v1::project_service_client::ProjectServiceClient;
use bessemer_wire_core::v1::queue_service_client::QueueServiceClient;
use bessemer_wire_core::v1::token_service_client::TokenServiceClient;
use bessemer_wire_core::v1::*;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};
use tonic_types::StatusExt;

use crate::client::Server;

impl Server {
    /// A connection for gRPC.
    pub fn channel(&self) -> Channel {
        Endpoint::from_shared(format!("http://{}", self.http)).expect("an address").connect_lazy()
    }
}

/// A request of the operator.
pub fn admin<T>(body: T) -> Request<T> {
    bearing(&format!("Bearer {ADMIN}"), body)
}

pub fn bearing<T>(authorization: &str, body: T) -> Request<T> {
    let mut request = Request::new(body);
    request.metadata_mut().insert("authorization", authorization.parse().expect("ASCII"));
    request
}

/// Checks that the details are all there; gives the code of the error and what is certain.
pub fn reason(status: &Status) -> (Code, String, String) {
    let info = status.get_details_error_info().unwrap_or_else(|| panic!("no details: {status:?}"));
    assert_eq!(info.domain, "bessemer");
    let help = status.get_details_help().expect("a link");
    assert_eq!(help.links[0].url, format!("docs/errors/{}.md", info.reason));
    let outcome = info.metadata["outcome"].clone();
    assert_eq!(status.get_details_retry_info().is_some(), outcome == "not_done", "{status:?}");
    (status.code(), info.reason, outcome)
}

fn refused(status: &Status, code: Code, reason_expected: &str) {
    assert_eq!(reason(status), (code, reason_expected.to_owned(), "refused".to_owned()));
}

fn p_q() -> (String, String) {
    ("p".to_owned(), "q".to_owned())
}

/// A post of text to `q`.
pub fn post_of(bodies: &[&str]) -> PostMessagesRequest {
    let (project, queue) = p_q();
    let new = |body: &&str| NewMessage { body: body.to_string().into(), ..NewMessage::default() };
    let messages = bodies.iter().map(new).collect();
    PostMessagesRequest { project, queue, messages, ..PostMessagesRequest::default() }
}

#[tokio::test]
async fn a_queue_from_creation_to_deletion() {
    let server = Server::start().await;
    let mut queues = QueueServiceClient::new(server.channel());
    let (project, queue) = p_q();
    let change = queue_patch::DeadLetterChange::DeadLetter(DeadLetterPatch {
        queue: Some("dead".into()),
        max_reservations: None,
    });
    let settings = QueuePatch {
        message_timeout_ms: Some(30_000),
        dead_letter_change: Some(change),
        ..QueuePatch::default()
    };
    let put = PutQueueRequest {
        project: project.clone(),
        queue: queue.clone(),
        settings: Some(settings),
        ..PutQueueRequest::default()
    };
    let made = queues.put_queue(admin(put.clone())).await.expect("made").into_inner();
    assert_eq!((made.created, made.message_timeout_ms), (Some(true), 30_000));
    assert_eq!(made.dead_letter.as_ref().expect("set").max_reservations, 10);
    let removed = queue_patch::DeadLetterChange::DeadLetterRemoved(true);
    let settings = QueuePatch { dead_letter_change: Some(removed), ..QueuePatch::default() };
    let put = PutQueueRequest { settings: Some(settings), ..put };
    let changed = queues.put_queue(admin(put)).await.expect("changed").into_inner();
    assert_eq!((changed.created, changed.dead_letter), (Some(false), None));

    let posted = queues.post_messages(admin(post_of(&["a", "b", "c"]))).await.expect("posted");
    let ids = posted.into_inner().ids;
    let (project, queue) = p_q();
    let peek = PeekMessagesRequest { project, queue, count: 2, stale: true };
    let seen = queues.peek_messages(admin(peek)).await.expect("seen");
    assert_eq!(seen.metadata().get("bessemer-stale").expect("marked"), "true");
    let seen = seen.into_inner().messages;
    assert_eq!(seen.iter().map(|message| &message.id).collect::<Vec<_>>(), [&ids[0], &ids[1]]);
    let (project, queue) = p_q();
    let get = GetMessageRequest { project, queue, message: ids[2].clone(), stale: false };
    let got = queues.get_message(admin(get)).await.expect("there").into_inner();
    assert_eq!(got.body.as_deref(), Some(&b"c"[..]));

    let (project, queue) = p_q();
    let ask = ReserveMessagesRequest {
        project,
        queue,
        count: Some(2),
        ..ReserveMessagesRequest::default()
    };
    let held = queues.reserve_messages(admin(ask)).await.expect("reserved").into_inner().messages;
    assert_eq!(held.len(), 2);
    let (project, queue) = p_q();
    let touch = TouchMessageRequest {
        project,
        queue,
        message: ids[0].clone(),
        reservation_id: held[0].reservation_id.clone().expect("held"),
        ..TouchMessageRequest::default()
    };
    let touched = queues.touch_message(admin(touch)).await.expect("touched").into_inner();
    let (project, queue) = p_q();
    let release = ReleaseMessageRequest {
        project,
        queue,
        message: ids[0].clone(),
        reservation_id: touched.reservation_id,
        ..ReleaseMessageRequest::default()
    };
    queues.release_message(admin(release)).await.expect("released");
    let (project, queue) = p_q();
    let reservation_id = held[1].reservation_id.clone();
    let messages = vec![Handle { id: ids[1].clone(), reservation_id }];
    let ack = AckMessagesRequest { project, queue, messages, idempotency_key: String::new() };
    assert_eq!(queues.ack_messages(admin(ack)).await.expect("acked").into_inner().deleted, 1);

    let (project, queue) = p_q();
    let get = GetQueueRequest { project, queue, stale: false };
    let info = queues.get_queue(admin(get)).await.expect("there").into_inner();
    assert_eq!((info.size, info.reserved, info.total), (Some(2), Some(0), Some(3)));
    let (project, queue) = p_q();
    let clear = ClearQueueRequest { project, queue, idempotency_key: String::new() };
    queues.clear_queue(admin(clear)).await.expect("cleared");
    let list = || ListQueuesRequest { project: "p".into(), ..ListQueuesRequest::default() };
    let listed = queues.list_queues(admin(list())).await.expect("listed").into_inner().queues;
    assert_eq!(listed.iter().map(|entry| entry.name.as_str()).collect::<Vec<_>>(), ["q"]);
    let (project, queue) = p_q();
    let delete = DeleteQueueRequest { project, queue, idempotency_key: String::new() };
    queues.delete_queue(admin(delete)).await.expect("deleted");
    let listed = queues.list_queues(admin(list())).await.expect("listed").into_inner().queues;
    assert!(listed.is_empty());
}

#[tokio::test]
async fn a_transaction_is_whole_or_nothing() {
    use transact_command::Command;
    let server = Server::start().await;
    let mut queues = QueueServiceClient::new(server.channel());
    let request = |commands: Vec<Command>| {
        let commands =
            commands.into_iter().map(|command| TransactCommand { command: Some(command) });
        admin(TransactRequest {
            project: "p".into(),
            commands: commands.collect(),
            idempotency_key: String::new(),
        })
    };
    let post = |queue: &str| {
        let project = String::new();
        Command::Post(PostMessagesRequest { project, queue: queue.into(), ..post_of(&["a"]) })
    };
    let reserve = || {
        Command::Reserve(ReserveMessagesRequest {
            queue: "q".into(),
            ..ReserveMessagesRequest::default()
        })
    };
    let done = queues.transact(request(vec![post("q"), reserve()])).await.expect("done");
    let outcomes = done.into_inner().outcomes;
    let Some(transact_outcome::Outcome::Reserve(got)) = &outcomes[1].outcome else {
        panic!("not reserved: {outcomes:?}");
    };
    assert_eq!(got.messages.len(), 1);

    let clear = Command::Clear(ClearQueueRequest { queue: "none".into(), ..Default::default() });
    let none = queues.transact(request(vec![post("other"), clear])).await.expect_err("refused");
    refused(&none, Code::NotFound, "QueueMissing");
    assert_eq!(server.iron("GET", "/other", "").await.status, 404, "nothing was done");

    let waiting = Command::Reserve(ReserveMessagesRequest {
        queue: "q".into(),
        wait_ms: 1,
        ..Default::default()
    });
    let foreign = Command::Post(PostMessagesRequest { project: "x".into(), ..post_of(&["a"]) });
    let keyed =
        Command::Post(PostMessagesRequest { idempotency_key: "k".into(), ..post_of(&["a"]) });
    for wrong in [waiting, foreign, keyed] {
        let status = queues.transact(request(vec![wrong])).await.expect_err("refused");
        refused(&status, Code::InvalidArgument, "RequestMalformed");
    }
}

#[tokio::test]
async fn projects_and_their_tokens() {
    let server = Server::start().await;
    let mut projects = ProjectServiceClient::new(server.channel());
    let mut tokens = TokenServiceClient::new(server.channel());
    let quota = Some(QuotaPatch { queues_max: Some(1), ..QuotaPatch::default() });
    let create =
        CreateProjectRequest { name: "shop".into(), quota, ..CreateProjectRequest::default() };
    let made = projects.create_project(admin(create)).await.expect("made").into_inner();
    let quota = made.quota.expect("the whole quota");
    assert_eq!((quota.queues_max, quota.bytes_max), (1, Quota::default().bytes_max));
    let project = made.id;

    let create = CreateTokenRequest {
        project: project.clone(),
        role: Role::Member.into(),
        name: "ci".into(),
        ..CreateTokenRequest::default()
    };
    let minted = tokens.create_token(admin(create.clone())).await.expect("minted").into_inner();
    let create = CreateTokenRequest { role: 0, ..create };
    let without = tokens.create_token(admin(create)).await.expect_err("no role");
    refused(&without, Code::InvalidArgument, "RequestMalformed");
    let list = ListTokensRequest { project: project.clone(), ..ListTokensRequest::default() };
    let listed = tokens.list_tokens(admin(list)).await.expect("listed").into_inner().tokens;
    assert_eq!((listed.len(), listed[0].role(), &listed[0].token), (1, Role::Member, &None));

    let bearer = format!("oauth {}", minted.token.expect("shown once"));
    let get = || GetProjectRequest { project: project.clone(), stale: false };
    let own = projects.get_project(bearing(&bearer, get())).await.expect("his own").into_inner();
    assert_eq!((own.name.as_deref(), own.usage.expect("counted").tokens), (Some("shop"), 1));
    let foreign = GetProjectRequest { project: "p".into(), stale: false };
    let status = projects.get_project(bearing(&bearer, foreign)).await.expect_err("another's");
    refused(&status, Code::PermissionDenied, "Forbidden");
    let revoke = RevokeTokenRequest {
        project: project.clone(),
        token: minted.id,
        idempotency_key: String::new(),
    };
    tokens.revoke_token(admin(revoke)).await.expect("revoked");
    let status = projects.get_project(bearing(&bearer, get())).await.expect_err("revoked");
    refused(&status, Code::Unauthenticated, "Unauthorized");

    let quota = Some(QuotaPatch { queues_max: Some(5), ..QuotaPatch::default() });
    let update =
        UpdateProjectRequest { project: project.clone(), quota, idempotency_key: String::new() };
    let updated = projects.update_project(admin(update)).await.expect("updated").into_inner();
    assert_eq!(updated.quota.expect("whole").queues_max, 5);
    let share = |weight| SetShareRequest { project: project.clone(), weight, ..Default::default() };
    let status = projects.set_share(admin(share(Some(0)))).await.expect_err("it weighs nothing");
    refused(&status, Code::InvalidArgument, "CountOutOfRange");
    let limited = SetShareRequest { running_max: Some(3), ..share(None) };
    projects.set_share(admin(limited)).await.expect("set");
    let shown = projects.get_project(admin(get())).await.expect("there").into_inner();
    assert_eq!(shown.share, Some(Share { running_max: Some(3), weight: 100 }));
    let login = PutLoginRequest {
        project: project.clone(),
        registry: "r.io".into(),
        user: "me".into(),
        password: "secret".into(),
        idempotency_key: String::new(),
    };
    projects.put_login(admin(login)).await.expect("kept");
    let logins = || admin(ListLoginsRequest { project: project.clone(), stale: false });
    let listed = projects.list_logins(logins()).await.expect("listed").into_inner().registries;
    assert_eq!(listed, [Registry { registry: "r.io".into(), user: "me".into() }]);
    let forget = DeleteLoginRequest {
        project: project.clone(),
        registry: "r.io".into(),
        idempotency_key: String::new(),
    };
    projects.delete_login(admin(forget)).await.expect("forgotten");
    let listed = projects.list_logins(logins()).await.expect("listed").into_inner().registries;
    assert_eq!(listed, []);
    let list = ListProjectsRequest::default();
    let listed = projects.list_projects(admin(list)).await.expect("listed").into_inner();
    assert_eq!(listed.projects.len(), 2);
    let delete = DeleteProjectRequest { project: project.clone(), ..Default::default() };
    projects.delete_project(admin(delete)).await.expect("deleted");
    let status = projects.get_project(admin(get())).await.expect_err("gone");
    refused(&status, Code::NotFound, "ProjectMissing");
}

#[tokio::test]
async fn the_cluster_is_shown_and_changed() {
    let server = Server::start().await;
    let mut cluster = ClusterServiceClient::new(server.channel());
    let status = cluster.get_status(admin(GetStatusRequest {})).await.expect("shown").into_inner();
    assert_eq!((status.me, status.leader, status.members.len()), (1, Some(1), 1));
    assert_eq!(status.chain.len(), 64);
    let (peer, http) = ("10.0.0.2:1".to_owned(), "10.0.0.2:2".to_owned());
    let join = JoinRequest { node: 2, peer_address: peer.clone(), http_address: http.clone() };
    cluster.join(admin(join)).await.expect("joined");
    let replace =
        ReplaceRequest { old: 2, new: 3, peer_address: peer.clone(), http_address: http.clone() };
    cluster.replace(admin(replace)).await.expect("replaced");
    cluster.transfer(admin(TransferRequest { node: 3 })).await.expect("handed over");
    let last = cluster.leave(admin(LeaveRequest { node: 1 })).await.expect_err("the last voter");
    refused(&last, Code::FailedPrecondition, "MembershipUnchanged");
    let (peer_address, http_address) = (peer, http);
    let join = MembershipChange::Join {
        node: NodeId(2),
        peer_address: peer_address.clone(),
        http_address: http_address.clone(),
    };
    let (old, new) = (NodeId(2), NodeId(3));
    let expected = [
        join,
        MembershipChange::Replace { old, new, peer_address, http_address },
        MembershipChange::Transfer { to: NodeId(3) },
        MembershipChange::Leave { node: NodeId(1) },
    ];
    assert_eq!(server.world.node.membership(), expected);
    server.world.node.no_leader.store(true, Ordering::SeqCst);
    let status = cluster.leave(admin(LeaveRequest { node: 3 })).await.expect_err("no leader");
    let expected = (Code::Unavailable, "NoLeader".to_owned(), "not_done".to_owned());
    assert_eq!(reason(&status), expected);
}
