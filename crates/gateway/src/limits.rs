//! Caps on size and time: connections, heads, bodies, answers.
//!
//! Not here: the bounds of the domain, which the log checks.
//! Invariant: the bodies held at once, over all connections, never exceed `bodies_bytes_max`.

use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bessemer_model::limits::{REQUEST_BYTES_DEFAULT, TASK_REQUEST_BYTES_DEFAULT};
use bessemer_model::{NotDone, ProjectId};
use bessemer_service::{Service, ServiceError};
use bessemer_tls::server::Acceptor;
use bessemer_wire_core::operation::Operation;
use bessemer_wire_core::v1;
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use http::HeaderMap;
use http::header::{CONTENT_LENGTH, EXPECT};
use http_body_util::BodyExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::respond::Refusal;
use crate::spool::Spools;
use crate::turnstile::{Place, Turnstile};

/// What is read and dropped of a refused body before the response, so that the connection can be
/// used again. After a larger one it is closed, as in `linger.rs`.
pub(crate) const DISCARD_BYTES_MAX: usize = 8 << 20;
/// How long that may take.
const DISCARD_TIME_MAX: Duration = Duration::from_secs(5);

/// How fast a body of more than this comes at least, in bytes a second.
const BODY_BYTES_PER_S_MIN: usize = 512 << 10;

/// A client that is refused for overload, and asks again at once, has about so much read, in bytes a second.
const REFUSED_BYTES_PER_S: f64 = 32_768.0;
/// Less than `drain_timeout`.
const REFUSAL_PAUSE_MAX: Duration = Duration::from_secs(4);

/// A post whose body takes longer does not count at the turnstile until it has come: the next do not wait for a slow line.
const PLACE_KEPT_FOR: Duration = Duration::from_millis(25);

/// A post of up to this size does not count against its project's share while it waits for admission.
/// The limit of connections bounds those.
const SMALL_POST_BYTES: usize = 4 << 10;

/// Bytes of a gRPC `PutCode` message, which is in memory as a whole: 64 MiB of package, and settings.
pub(crate) const UPLOAD_BYTES_MAX: usize = (64 << 20) + (256 << 10);

/// Limits of an HTTP door.
#[derive(Clone, Debug)]
pub struct HttpOptions {
    /// Bytes of one request's body at most. Over it: 413.
    pub request_bytes_max: usize,
    /// Replaces `request_bytes_max`, if it is larger, for native requests that submit tasks or use
    /// references.
    pub task_request_bytes_max: usize,
    /// Bytes of all bodies held at once: from their arrival until their request is answered, or
    /// waits. What does not fit gets 503. Less than `request_bytes_max` counts as that.
    pub bodies_bytes_max: usize,
    /// Connections at once. One more gets 503 and is closed.
    pub connections_max: usize,
    /// From the first byte of a request (or the opening of the connection) to the end of its head.
    pub head_timeout: Duration,
    /// For the whole body of a request.
    pub body_timeout: Duration,
    /// For a client that does not read its answer: since the last byte it took.
    pub write_timeout: Duration,
    /// For a client that reads slowly: from the first byte it was not ready for until it has all
    /// that was answered so far.
    pub answer_timeout: Duration,
    /// Between requests of one connection.
    pub idle_timeout: Duration,
    /// For requests in flight at shutdown; then they get an error.
    pub drain_timeout: Duration,
    /// May shorten `drain_timeout`.
    pub drain_limit: crate::DrainLimit,
    /// An existing directory for uploads in flight. They are files without a name.
    pub spool_dir: PathBuf,
    /// The listener's TLS settings. A handshake has `head_timeout`.
    pub tls: Arc<Acceptor>,
    /// Runs the checks of `GET /v1/doctor`. Without it, the response has no findings.
    pub examiner: Option<Arc<dyn crate::Examiner>>,
    /// Serves workers' egress tunnels. Without it, they are refused.
    pub tunnels: Option<Arc<dyn crate::Tunnels>>,
    /// The web console at `/ui/`. `None` turns it off.
    pub console: Option<crate::ConsoleOptions>,
}

impl Default for HttpOptions {
    fn default() -> HttpOptions {
        HttpOptions {
            request_bytes_max: REQUEST_BYTES_DEFAULT,
            task_request_bytes_max: TASK_REQUEST_BYTES_DEFAULT,
            // Small beside the 4 GiB of docs/operate/nodes.md, and yet 512 of the largest requests.
            bodies_bytes_max: 128 << 20,
            connections_max: 20_000,
            head_timeout: Duration::from_secs(10),
            body_timeout: Duration::from_secs(30),
            write_timeout: Duration::from_secs(30),
            answer_timeout: Duration::from_secs(120),
            idle_timeout: Duration::from_secs(75),
            drain_timeout: Duration::from_secs(5),
            drain_limit: crate::DrainLimit::default(),
            spool_dir: std::env::temp_dir(),
            tls: Acceptor::api(),
            examiner: None,
            tunnels: None,
            console: None,
        }
    }
}

impl HttpOptions {
    /// The size limit on `/v1` and gRPC of the operation with this gRPC path.
    pub(crate) fn native_bytes_max(&self, rpc: &str) -> usize {
        const LARGE: [&str; 11] = [
            v1::SubmitTasksRequest::SPEC.rpc,
            v1::SendOutboxRowsRequest::SPEC.rpc,
            v1::InvokeCodeRequest::SPEC.rpc,
            v1::CreateTaskGroupRequest::SPEC.rpc,
            v1::AddTaskGroupMembersRequest::SPEC.rpc,
            v1::PutReferenceRequest::SPEC.rpc,
            v1::AddReferencePartRequest::SPEC.rpc,
            v1::ReadReferencesRequest::SPEC.rpc,
            v1::AppendStreamRequest::SPEC.rpc,
            v1::SaveStepRequest::SPEC.rpc,
            v1::SignalTaskRequest::SPEC.rpc,
        ];
        if !LARGE.contains(&rpc) {
            return self.request_bytes_max;
        }
        // A request that can never be held must get 413, and not 503.
        self.task_request_bytes_max.min(self.bodies_bytes_max / 2).max(self.request_bytes_max)
    }
}

/// Reads bodies under the limits of one port. Shared by its doors.
pub(crate) struct BodyReader {
    options: Arc<HttpOptions>,
    /// A permit per byte that may still be held.
    bytes_left: Arc<Semaphore>,
    admits_at_shutdown: bool,
    turnstile: Turnstile,
    pub spools: Spools,
}

/// A body that was read whole. It counts as held until it is dropped.
#[derive(Debug, Default)]
pub(crate) struct HeldBody {
    bytes: Bytes,
    /// `None` before the first byte.
    _held: Option<OwnedSemaphorePermit>,
    /// Of a post.
    _place: Option<Place>,
}

impl std::ops::Deref for HeldBody {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes
    }
}

impl HeldBody {
    /// The same bytes, to be held on.
    pub fn bytes(&self) -> Bytes {
        self.bytes.clone()
    }

    /// Stops counting a post as in flight, so that others are admitted while it waits for a retry.
    pub fn withdraw(&mut self) {
        self._place = None;
    }

    /// Replaces the bytes with their decoded form, for which `held` was taken.
    pub fn decoded(mut self, bytes: Vec<u8>, held: Option<OwnedSemaphorePermit>) -> HeldBody {
        if let Some(place) = &mut self._place {
            place.weigh(bytes.len());
        }
        HeldBody { bytes: bytes.into(), _held: held, ..self }
    }
}

impl BodyReader {
    pub fn new(options: Arc<HttpOptions>) -> BodyReader {
        let bytes_max = options.bodies_bytes_max.max(options.request_bytes_max);
        let bytes_left = Arc::new(Semaphore::new(bytes_max.min(Semaphore::MAX_PERMITS)));
        let spools = Spools::new(options.spool_dir.clone());
        let turnstile = Turnstile::default();
        BodyReader { options, bytes_left, admits_at_shutdown: false, turnstile, spools }
    }

    /// Reads a whole body, chunked or not.
    ///
    /// Refuses: `TooLarge` over `bytes_max`, `Overloaded` over `bodies_bytes_max`,
    /// `TooSlow` over `body_timeout`, `Bad` when it breaks off. Holds at most
    /// `bytes_max` bytes and one chunk.
    pub async fn read(
        &self,
        headers: &HeaderMap,
        mut body: Body,
        bytes_max: usize,
    ) -> Result<HeldBody, Refusal> {
        if announced(headers).is_some_and(|bytes| bytes > bytes_max) {
            Box::pin(discard_unread(headers, &mut body, DISCARD_BYTES_MAX)).await;
            return Err(Refusal::TooLarge { bytes_max });
        }
        match timeout(self.patience(bytes_max), self.collect(&mut body, bytes_max)).await {
            Ok(Ok(held)) => Ok(held),
            Ok(Err(Stop::Broken)) => Err(Refusal::Bad("The request body is incomplete".into())),
            Ok(Err(Stop::TooLarge)) => {
                Box::pin(discard(&mut body, DISCARD_BYTES_MAX)).await;
                Err(Refusal::TooLarge { bytes_max })
            }
            Ok(Err(Stop::Overloaded)) => {
                Box::pin(discard(&mut body, bytes_max)).await;
                Err(Refusal::Service(ServiceError::NotDone(NotDone::Overloaded)))
            }
            Err(_) => Err(Refusal::TooSlow),
        }
    }

    /// The same for a post of `project`, when that has room for it. One of unknown length waits for as much as it may need.
    pub async fn read_post(
        &self,
        service: &Service,
        project: &ProjectId,
        headers: &HeaderMap,
        mut body: Body,
        bytes_max: usize,
    ) -> Result<HeldBody, Refusal> {
        let bytes = announced(headers).unwrap_or(bytes_max);
        if bytes > bytes_max {
            return self.read(headers, body, bytes_max).await;
        }
        let mut place = match self.turn(service, project, bytes).await {
            Ok(place) => place,
            Err(why) => {
                Box::pin(discard_unread(headers, &mut body, bytes_max)).await;
                return Err(ServiceError::NotDone(why).into());
            }
        };
        let mut reading = pin!(self.read(headers, body, bytes_max));
        let read = match timeout(PLACE_KEPT_FOR, &mut reading).await {
            Ok(read) => read?,
            Err(_) => {
                place.step_aside();
                reading.await?
            }
        };
        place.weigh(read.len());
        Ok(HeldBody { _place: Some(place), ..read })
    }

    /// Waits until `project` has room for a post whose body has been read.
    ///
    /// The waiting posts of one project may take half of `bodies_bytes_max`, so that other projects
    /// and acknowledgements still find room. Refuses: `Overloaded`.
    pub async fn admit_post(
        &self,
        service: &Service,
        project: &ProjectId,
        read: HeldBody,
    ) -> Result<HeldBody, Refusal> {
        let (bytes, share) = (read.len(), self.options.bodies_bytes_max / 2);
        let buffered =
            (bytes > SMALL_POST_BYTES).then(|| self.turnstile.buffer(project, bytes, share));
        if matches!(buffered, Some(None)) {
            drop(read);
            tokio::time::sleep(pause_of_overload(bytes)).await;
            return Err(ServiceError::NotDone(NotDone::Overloaded).into());
        }
        let turn = self.turn(service, project, bytes).await;
        let mut place = turn.map_err(ServiceError::NotDone)?;
        place.weigh(read.len());
        Ok(HeldBody { _place: Some(place), ..read })
    }

    /// Waits for half of the patience of `service`. The post then has all of it anew: with what was left, its outcome would be unknown.
    async fn turn(
        &self,
        service: &Service,
        project: &ProjectId,
        bytes: usize,
    ) -> Result<Place, NotDone> {
        // It leaves the line before its refusal is kept back, or nobody would get past it meanwhile.
        let passed = {
            let mut passing = pin!(self.turnstile.pass(project, bytes));
            if let Some(place) = passing.as_mut().now_or_never() {
                return Ok(place);
            }
            timeout(service.patience() / 2, passing).await
        };
        match passed {
            // Else the end of the line would be cut off, and not know that nothing was done.
            _ if service.shutting_down() && !self.admits_at_shutdown => Err(NotDone::ShuttingDown),
            Ok(place) => Ok(place),
            Err(_) => {
                tokio::time::sleep(pause_of_overload(bytes)).await;
                Err(NotDone::Overloaded)
            }
        }
    }

    /// For clients that do not retry: posts that wait for admission are not refused at shutdown.
    pub fn admitting_at_shutdown(self) -> BodyReader {
        BodyReader { admits_at_shutdown: true, ..self }
    }

    /// For a body of up to `bytes_max`: what is larger has the time that a slow line needs.
    pub fn patience(&self, bytes_max: usize) -> Duration {
        let more = Duration::from_secs((bytes_max / BODY_BYTES_PER_S_MIN) as u64);
        self.options.body_timeout + more
    }

    /// Bytes are counted as they come: a client that announces much and sends little holds little.
    async fn collect(&self, body: &mut Body, bytes_max: usize) -> Result<HeldBody, Stop> {
        let mut whole = BytesMut::new();
        let mut first: Option<Bytes> = None;
        let mut held: Option<OwnedSemaphorePermit> = None;
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame.map_err(|_| Stop::Broken)?.into_data() else { continue };
            let bytes_before = whole.len() + first.as_ref().map_or(0, Bytes::len);
            if bytes_before + data.len() > bytes_max {
                return Err(Stop::TooLarge);
            }
            let more = self
                .hold(data.len(), bytes_max > self.options.request_bytes_max)
                .ok_or(Stop::Overloaded)?;
            match &mut held {
                None => held = Some(more),
                Some(held) => held.merge(more),
            }
            // Most bodies come in one piece: that one is not copied.
            if bytes_before == 0 {
                first = Some(data);
            } else {
                if let Some(first) = first.take() {
                    whole.extend_from_slice(&first);
                }
                whole.extend_from_slice(&data);
            }
        }
        Ok(HeldBody { bytes: first.unwrap_or_else(|| whole.freeze()), _held: held, _place: None })
    }

    /// Room for `bytes` more of some body, until it is dropped; `None` when all is taken. Uploads leave a
    /// quarter to all else: a few slow ones would stop every post.
    pub fn hold(&self, bytes: usize, is_upload: bool) -> Option<OwnedSemaphorePermit> {
        let kept = if is_upload { self.options.bodies_bytes_max / 4 } else { 0 };
        if self.bytes_left.available_permits() < bytes + kept {
            return None;
        }
        let bytes = u32::try_from(bytes).ok()?;
        self.bytes_left.clone().try_acquire_many_owned(bytes).ok()
    }

    pub fn options(&self) -> &Arc<HttpOptions> {
        &self.options
    }
}

/// How long the refusal of a body is kept back for which there was no room. Old clients know no `Retry-After`, and
/// to read their large posts over and over would take the processors from all others. By chance, so that those who were
/// refused together do not come back together.
pub(crate) fn pause_of_overload(body_bytes: usize) -> Duration {
    let longest = Duration::from_secs_f64(2.0 * body_bytes as f64 / REFUSED_BYTES_PER_S);
    longest.min(REFUSAL_PAUSE_MAX).mul_f64(fastrand::f64())
}

/// Why the reading of a body ended early.
enum Stop {
    TooLarge,
    Overloaded,
    Broken,
}

/// Bytes of the body, where its head says so.
pub(crate) fn announced(headers: &HeaderMap) -> Option<usize> {
    let length: u64 = headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()?;
    Some(usize::try_from(length).unwrap_or(usize::MAX))
}

/// Reads and drops the body of a forbidden request, so that its client gets the response and not a reset.
pub(crate) async fn discard_refused(headers: &HeaderMap, body: &mut Body, options: &HttpOptions) {
    if !headers.contains_key(EXPECT) {
        // It may be a package on a slow link.
        let rest = async { while let Some(Ok(_)) = body.frame().await {} };
        let _ = timeout(options.body_timeout, rest).await;
    }
}

/// Who expects a 100 sends nothing before it: then there is nothing to discard.
pub(crate) async fn discard_unread(headers: &HeaderMap, body: &mut Body, bytes_max: usize) {
    if !headers.contains_key(EXPECT) {
        discard(body, bytes_max).await;
    }
}

async fn discard(body: &mut Body, bytes_max: usize) {
    let reading = async {
        let mut bytes_left = bytes_max;
        while let Some(Ok(frame)) = body.frame().await {
            let length = frame.data_ref().map_or(0, Bytes::len);
            match bytes_left.checked_sub(length) {
                Some(left) => bytes_left = left,
                None => return,
            }
        }
    };
    // Over the time, the connection closes with the rest unread.
    let _ = timeout(DISCARD_TIME_MAX, reading).await;
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use bessemer_harness::World;
    use futures_util::future::join_all;

    use super::*;

    fn reader(request_bytes_max: usize, bodies_bytes_max: usize) -> BodyReader {
        let some = HttpOptions { request_bytes_max, bodies_bytes_max, ..HttpOptions::default() };
        BodyReader::new(Arc::new(some))
    }

    async fn read(body: Body, bytes_max: usize) -> Result<HeldBody, Refusal> {
        reader(bytes_max, 0).read(&HeaderMap::new(), body, bytes_max).await
    }

    #[test]
    fn only_large_bodies_wait_for_their_refusal_and_not_beyond_a_drain() {
        let longest = |bytes| (0..200).map(|_| pause_of_overload(bytes)).max().unwrap();
        assert!(longest(1 << 10) < Duration::from_millis(64));
        assert!(longest(100 << 10) > Duration::from_secs(2));
        assert!(longest(UPLOAD_BYTES_MAX) < HttpOptions::default().drain_timeout);
    }

    #[tokio::test(start_paused = true)]
    async fn the_waiting_posts_of_one_project_leave_memory_for_others() {
        const BYTES: usize = 1 << 20;
        let (world, reader) = (World::start(), reader(BYTES, 16 * BYTES));
        let post = async |project: &str| {
            let held = reader.hold(BYTES, false).expect("the budget has room");
            let body = HeldBody::default().decoded(vec![0; BYTES], Some(held));
            reader.admit_post(&world.service, &ProjectId::new(project), body).await
        };
        for _ in 0..2 {
            let admitted = [post("p").await.unwrap(), post("p").await.unwrap()];
            let mut waiting: Vec<_> = (0..20).map(|_| Box::pin(post("p"))).collect();
            waiting.retain_mut(|post| post.as_mut().now_or_never().is_none());
            assert_eq!(reader.bytes_left.available_permits(), 6 * BYTES);
            assert!(post("other").await.is_ok());
            drop(admitted);
            let results = join_all(waiting.into_iter().map(|post| post.map(|it| it.is_ok()))).await;
            assert_eq!(results.into_iter().filter(|is_admitted| *is_admitted).count(), 8);
        }
    }

    #[tokio::test]
    async fn bodies_up_to_the_limit_are_read_whole() {
        assert_eq!(&*read(Body::from("12345"), 5).await.expect("fits"), b"12345");
        assert_eq!(&*read(Body::empty(), 5).await.expect("fits"), b"");
        let over = read(Body::from("123456"), 5).await;
        assert!(matches!(over, Err(Refusal::TooLarge { bytes_max: 5 })));
    }

    #[tokio::test]
    async fn bodies_together_are_bounded_until_they_are_dropped() {
        let reader = reader(5, 8);
        let read = async |body: &'static str| reader.read(&HeaderMap::new(), body.into(), 5).await;
        let first = read("12345").await.expect("fits");
        let second = read("123").await.expect("fits to the byte");
        let over = read("1").await.expect_err("nothing is left");
        assert_eq!(over.code(), "Overloaded");
        drop((first, second));
        for _ in 0..3 {
            read("12345").await.expect("fits again");
        }
    }

    /// Else the client would get a reset instead of the answer.
    #[tokio::test]
    async fn a_body_without_room_is_read_to_its_end() {
        const FRAME_BYTES: usize = 1 << 20;
        struct Large(Arc<AtomicUsize>);
        impl http_body::Body for Large {
            type Data = Bytes;
            type Error = std::convert::Infallible;
            fn poll_frame(
                self: std::pin::Pin<&mut Self>,
                _: &mut std::task::Context<'_>,
            ) -> std::task::Poll<Option<Result<http_body::Frame<Bytes>, Self::Error>>> {
                let left = self.0.load(Ordering::Relaxed);
                self.0.store(left.saturating_sub(1), Ordering::Relaxed);
                let frame = http_body::Frame::data(vec![0; FRAME_BYTES].into());
                std::task::Poll::Ready((left > 0).then_some(Ok(frame)))
            }
        }
        let (bytes_max, left) = (20 * FRAME_BYTES, Arc::new(AtomicUsize::new(20)));
        let reader = reader(bytes_max, 0);
        let _held = reader.hold(15 * FRAME_BYTES, false).expect("room");
        let body = Body::new(Large(left.clone()));
        let over = reader.read(&HeaderMap::new(), body, bytes_max).await.expect_err("no room");
        assert_eq!((over.code(), left.load(Ordering::Relaxed)), ("Overloaded", 0));
    }

    fn never() -> Body {
        let nothing = futures_util::stream::pending::<Result<Bytes, std::convert::Infallible>>();
        Body::from_stream(nothing)
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_forbidden_body_is_read_to_its_end() {
        let mut body = Body::from_stream(futures_util::stream::once(async {
            tokio::time::sleep(2 * DISCARD_TIME_MAX).await;
            Ok::<_, std::convert::Infallible>(vec![0; 2 * DISCARD_BYTES_MAX])
        }));
        discard_refused(&HeaderMap::new(), &mut body, &HttpOptions::default()).await;
        assert!(body.frame().await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_that_never_comes_is_too_slow() {
        assert!(matches!(read(never(), 5).await, Err(Refusal::TooSlow)));
    }

    /// A post that asks for half of the room of a project.
    async fn post(world: &World, reader: &BodyReader, body: Body) -> Result<HeldBody, Refusal> {
        let headers = HeaderMap::from_iter([(CONTENT_LENGTH, (512 << 10).into())]);
        reader.read_post(&world.service, &world.project, &headers, body, 1 << 20).await
    }

    async fn fill(world: &World, reader: &BodyReader) -> [HeldBody; 2] {
        let large = async || post(world, reader, vec![0; 512 << 10].into()).await.expect("room");
        [large().await, large().await]
    }

    #[tokio::test(start_paused = true)]
    async fn a_post_without_a_turn_is_read_to_its_end_and_refused() {
        let (world, reader) = (World::start(), reader(1 << 20, 64 << 20));
        let full = fill(&world, &reader).await;
        let ended = Arc::new(AtomicUsize::new(0));
        let ends = ended.clone();
        let body = Body::from_stream(futures_util::stream::poll_fn(move |_| {
            ends.fetch_add(1, Ordering::SeqCst);
            std::task::Poll::Ready(None::<Result<Bytes, std::convert::Infallible>>)
        }));
        let refused = post(&world, &reader, body).await.expect_err("two are under way");
        assert_eq!((refused.code(), ended.load(Ordering::SeqCst)), ("Overloaded", 1));
        drop(full);
        post(&world, &reader, "next".into()).await.expect("they are answered");
    }

    #[tokio::test(start_paused = true)]
    async fn a_post_whose_refusal_is_kept_back_is_not_in_the_way_of_the_next() {
        let (world, reader) = (World::start(), reader(1 << 20, 64 << 20));
        let full = fill(&world, &reader).await;
        let crowd = join_all((0..50).map(|_| post(&world, &reader, "late".into())));
        let next = async {
            tokio::time::sleep(world.service.patience() / 2 + Duration::from_millis(1)).await;
            drop(full);
            post(&world, &reader, "next".into()).now_or_never()
        };
        let (refused, next) = tokio::join!(crowd, next);
        assert!(refused.iter().all(Result::is_err));
        next.expect("nobody is before it").expect("there is room");
    }

    #[tokio::test(start_paused = true)]
    async fn posts_that_wait_when_the_door_closes_are_told_that_nothing_was_done() {
        let (world, reader) = (World::start(), reader(1 << 20, 64 << 20));
        let full = fill(&world, &reader).await;
        let closing = async {
            world.service.drain();
            drop(full);
        };
        let (waited, ()) = tokio::join!(biased; post(&world, &reader, "waits".into()), closing);
        assert_eq!(waited.expect_err("it has waited").code(), "ShuttingDown");
    }

    #[tokio::test(start_paused = true)]
    async fn posts_of_unknown_length_count_by_what_they_have() {
        let (world, headers) = (World::start(), HeaderMap::new());
        for (bytes, fit) in [(256 << 10, 4), (8 << 10, 97)] {
            let (reader, mut held) = (reader(256 << 10, 64 << 20), Vec::new());
            let body = || Body::from(vec![0; bytes]);
            while let Ok(read) =
                reader.read_post(&world.service, &world.project, &headers, body(), 256 << 10).await
            {
                held.push(read);
            }
            assert_eq!(held.len(), fit);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_post_whose_body_does_not_come_lets_the_next_go_first() {
        let (world, reader) = (World::start(), reader(1 << 20, 64 << 20));
        let post = |body| post(&world, &reader, body);
        let (slow, _, next) =
            tokio::join!(biased; post(never()), post(never()), post("next".into()));
        assert!(matches!(slow, Err(Refusal::TooSlow)));
        assert_eq!(&*next.expect("it has not waited for long"), b"next");
    }

    #[tokio::test(start_paused = true)]
    async fn posts_whose_bodies_came_slowly_count_once_they_are_there() {
        let (world, reader) = (World::start(), reader(1 << 20, 64 << 20));
        let slow = async || {
            let body = Body::from_stream(futures_util::stream::once(async {
                tokio::time::sleep(10 * PLACE_KEPT_FOR).await;
                Ok::<_, std::convert::Infallible>(vec![0; 512 << 10])
            }));
            post(&world, &reader, body).await.expect("those before it have stepped aside")
        };
        let (first, second, _third) = tokio::join!(biased; slow(), slow(), slow());
        drop(first);
        post(&world, &reader, "next".into()).await.expect_err("two are still under way");
        drop(second);
        post(&world, &reader, "next".into()).await.expect("there is room again");
    }
}
