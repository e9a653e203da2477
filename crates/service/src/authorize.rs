//! Who a bearer of a token is: token text in, `Caller` out.
//!
//! Not here: what a caller may do (`access.rs`), or making tokens (`tokens.rs`).
//! Invariants: a secret is compared in constant time, as hashes of one length;
//!   a record read before a revocation is never kept after it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_duties::TaskToken;
use bessemer_engine::{Fault, read, read_security};
use bessemer_model::ids::MESSAGE_SEQ_BITS;
use bessemer_model::{AttemptId, Millis, ProjectId, TokenId, TokenRecord};
use data_encoding::HEXLOWER;

use crate::audit::cluster;
use crate::caller::{Caller, Credential, Principal};
use crate::failure::ServiceError;
use crate::groups::Group;
use crate::operators;
use crate::runner_tokens::Pools;
use crate::service::Service;
use crate::sign_ins;
use crate::signing::SigningSecret;

/// How long a record is believed without another look, in log time: a project that was deleted
/// takes its tokens along without naming each.
const RECORD_LIFE: Millis = Millis::from_secs(5);

/// How long a node believes its state about tokens after it was in touch with a leader. With the time
/// a request may take, a revoked token is refused everywhere three seconds later.
const TOUCH_LIFE: Duration = Duration::from_secs(2);

/// A token's public half and its secret.
pub(crate) struct Secret {
    pub id: TokenId,
    pub bytes: [u8; 32],
}

impl Secret {
    /// Reads `bsm_<16 hex>_<64 hex>`, lower case; anything else is no token.
    pub fn parse(text: &str) -> Option<Secret> {
        Secret::parse_after("bsm_", text)
    }

    pub fn parse_after(prefix: &str, text: &str) -> Option<Secret> {
        let (id, secret) = text.strip_prefix(prefix)?.split_once('_')?;
        if id.len() != 16 || secret.len() != 64 || HEXLOWER.decode(id.as_bytes()).is_err() {
            return None;
        }
        let mut bytes = [0; 32];
        HEXLOWER.decode_mut(secret.as_bytes(), &mut bytes).ok()?;
        Some(Secret { id: TokenId::new(id), bytes })
    }

    /// The token as its bearer keeps it.
    pub fn show(&self) -> String {
        self.show_after("bsm_")
    }

    pub fn show_after(&self, prefix: &str) -> String {
        format!("{prefix}{}_{}", self.id, HEXLOWER.encode(&self.bytes))
    }

    /// What the log keeps: the secret hashed under the token's id.
    pub fn hash(&self) -> [u8; 32] {
        let mut key = [0; 32];
        let id = self.id.as_str().as_bytes();
        let length = id.len().min(key.len());
        key[..length].copy_from_slice(&id[..length]);
        *blake3::keyed_hash(&key, &self.bytes).as_bytes()
    }
}

/// What a token of the operator is compared as.
pub(crate) fn hash(token: &str) -> [u8; 32] {
    *blake3::hash(token.as_bytes()).as_bytes()
}

fn same(left: &[u8; 32], right: &[u8; 32]) -> bool {
    // The equality of `Hash` is constant-time.
    blake3::Hash::from_bytes(*left) == *right
}

impl Service {
    /// Finds out who bears `token`.
    ///
    /// Looks at this node's state, and once more after a barrier when it knows no such token. A node that
    /// was cut off, or has just started, first hears what it missed; without a leader, who bears a token
    /// is unconfirmed.
    /// Refuses: `Unauthorized` for no, an unknown, a wrong or an expired token; `NotDone` when
    /// nobody can tell.
    pub async fn authenticate(&self, token: Option<&str>) -> Result<Caller, ServiceError> {
        let token = token.ok_or(ServiceError::Unauthorized)?;
        if self.is_admin(token) {
            return Ok(Caller::new(Principal::Admin));
        }
        if let Some(pools) = self.pools_of(token) {
            return Ok(Caller::new(Principal::Runner { pools }));
        }
        if let Some(secret) = operators::parse(token) {
            return Box::pin(self.authenticate_operator(secret)).await;
        }
        if let Some(secret) = sign_ins::parse(token) {
            return Box::pin(self.authenticate_person(secret)).await;
        }
        if let Some(token) = TaskToken::parse(token) {
            return Box::pin(self.authenticate_task(token)).await;
        }
        let secret = Secret::parse(token).ok_or(ServiceError::Unauthorized)?;
        let group = self.groups.of_token(&secret.id);
        let in_touch = self.is_in_touch(group).await;
        let known = match self.record(group, &secret.id)? {
            Some(known) => known,
            None => {
                group.consensus.barrier(self.options.patience).await?;
                self.record(group, &secret.id)?.ok_or(ServiceError::Unauthorized)?
            }
        };
        let (project, record) = known;
        self.verify(group, &secret, &record)?;
        let TokenRecord { id, role, name, allow, .. } = record;
        group.activity.used(&project, &id, self.runtime.elapsed());
        let principal = Principal::Token { project, id, name: name.into(), role, allow };
        let credential = Credential(Some(secret.bytes));
        Ok(Caller { is_unconfirmed: !in_touch, credential, ..Caller::new(principal) })
    }

    /// Refuses a wrong secret and an expired token: `Unauthorized`.
    pub(crate) fn verify(
        &self,
        group: &Group,
        secret: &Secret,
        record: &TokenRecord,
    ) -> Result<(), ServiceError> {
        let is_valid = same(&secret.hash(), &record.secret_hash) && self.is_alive(group, record);
        is_valid.then_some(()).ok_or(ServiceError::Unauthorized)
    }

    /// Log time stands still in an idle cluster, so the wall clock counts too.
    pub(crate) fn is_alive(&self, group: &Group, record: &TokenRecord) -> bool {
        let now = || group.consensus.log_time().max(Millis(self.runtime.wall_ms()));
        record.expires_at.is_none_or(|end| now() < end)
    }

    /// Refuses a token that has expired or was revoked since it was authenticated, as during a long
    /// poll or a stream: `Unauthorized`. Never waits.
    pub(crate) fn check_still_valid(&self, caller: &Caller) -> Result<(), ServiceError> {
        let is_valid = match &caller.principal {
            Principal::Token { id, .. } => {
                let group = self.groups.of_token(id);
                self.record(group, id)?.is_some_and(|(_, record)| self.is_alive(group, &record))
            }
            Principal::Operator { id, .. } => {
                let group = self.groups.of_project(&cluster());
                let record = group.consensus.find(|rows| read_security::operator(rows, id))?;
                record.is_some_and(|record| self.is_alive(group, &record))
            }
            Principal::Person(person) => self.live_sign_in(&person.id)?.is_some(),
            // The log checks a task's attempt.
            Principal::Admin
            | Principal::Task { .. }
            | Principal::Runner { .. }
            | Principal::Listener { .. } => true,
        };
        is_valid.then_some(()).ok_or(ServiceError::Unauthorized)
    }

    /// `check_still_valid` for what the log does not fence, such as a read after a wait: it also
    /// refuses a task whose attempt has ended.
    pub fn check_still_current(&self, caller: &Caller) -> Result<(), ServiceError> {
        let Principal::Task { project, attempt } = &caller.principal else {
            return self.check_still_valid(caller);
        };
        let running =
            self.look(project, |rows| read_security::running_attempt(rows, project, attempt.id))?;
        running.map(drop).ok_or(ServiceError::Unauthorized)
    }

    /// Asks the leader every time, so that the token stops working as soon as its attempt ends.
    async fn authenticate_task(&self, token: TaskToken) -> Result<Caller, ServiceError> {
        let group = self.group_of_genuine(&token).await?;
        group.consensus.barrier(self.options.patience).await?;
        running_caller(group, token.attempt).await?.ok_or(ServiceError::Unauthorized)
    }

    /// The caller for a token that came in a report of `attempt`. The log checks that the attempt is
    /// current, so this asks the leader only if this node does not know it.
    pub async fn authenticate_reporter(
        &self,
        token: &str,
        attempt: AttemptId,
    ) -> Result<Caller, ServiceError> {
        let token = TaskToken::parse(token).filter(|token| token.attempt == attempt);
        self.authenticate_known_task(token.ok_or(ServiceError::Unauthorized)?).await
    }

    /// `authenticate` without asking the leader about an attempt that this node knows as current.
    /// It is for a request that only proposes a command, which the log fences, or that checks the
    /// attempt itself before it reads.
    pub async fn authenticate_locally(&self, token: &str) -> Result<Caller, ServiceError> {
        match TaskToken::parse(token) {
            Some(token) => self.authenticate_known_task(token).await,
            None => self.authenticate(Some(token)).await,
        }
    }

    async fn authenticate_known_task(&self, token: TaskToken) -> Result<Caller, ServiceError> {
        let group = self.group_of_genuine(&token).await?;
        match running_caller(group, token.attempt).await? {
            Some(caller) => Ok(caller),
            None => self.authenticate_task(token).await,
        }
    }

    async fn group_of_genuine(&self, token: &TaskToken) -> Result<&Group, ServiceError> {
        let place = (token.attempt.task.0 >> MESSAGE_SEQ_BITS) as usize;
        let group = self.groups.all().get(place).ok_or(ServiceError::Unauthorized)?;
        let tokens = group.desk.tokens().await?;
        let is_genuine = group.consensus.find(|rows| tokens.is_genuine(rows, token))?;
        is_genuine.then_some(group).ok_or(ServiceError::Unauthorized)
    }

    /// Whether this node knows all that `group` committed until lately. Asks a leader when it does not.
    pub(crate) async fn is_in_touch(&self, group: &Group) -> bool {
        let now = self.runtime.elapsed();
        if group.tokens.is_touched(now) {
            return true;
        }
        let reached = group.consensus.barrier(self.options.patience).await.is_ok();
        if reached {
            group.tokens.touch(now);
        }
        reached
    }

    fn is_admin(&self, token: &str) -> bool {
        self.admin_hash.is_some_and(|admin| same(&hash(token), &admin))
    }

    fn pools_of(&self, token: &str) -> Option<Pools> {
        let of_file = self.runner_tokens.lock().unwrap_or_else(PoisonError::into_inner).find(token);
        let of_pool = || Some(Arc::from([self.keyring.legacy.as_ref()?.pool_of(token)?]));
        of_file.or_else(|| of_pool().map(Some))
    }

    /// The token's record in this node's state, at most `RECORD_LIFE` old.
    pub(crate) fn record(
        &self,
        group: &Group,
        id: &TokenId,
    ) -> Result<Option<(ProjectId, TokenRecord)>, ServiceError> {
        let now = group.consensus.log_time();
        if let Some(known) = group.tokens.get(id, now) {
            return Ok(Some(known));
        }
        let epoch = group.tokens.epoch();
        let found = group.consensus.find(|rows| read::find_token(rows, id))?;
        let Some(found) = found else { return Ok(None) };
        group.tokens.keep(id, &found, now, epoch);
        Ok(Some(found))
    }
}

/// `None` unless the attempt is its task's current one in this node's state.
async fn running_caller(group: &Group, id: AttemptId) -> Result<Option<Caller>, ServiceError> {
    let tokens = group.desk.tokens().await?;
    let principal = group.consensus.find(|rows| -> Result<_, Fault> {
        let Some(number) = read_security::project_of(rows, id)? else { return Ok(None) };
        let Some(project) = tokens.project_id(rows, number)? else { return Ok(None) };
        let running = read_security::running_attempt(rows, &project, id)?;
        Ok(running.map(|attempt| Principal::Task { project, attempt: Arc::new(attempt) }))
    })?;
    Ok(principal.map(Caller::new))
}

/// Records of tokens seen lately, at most `records_max`.
pub(crate) struct TokenCache {
    /// Written by requests and by the service's duty.
    kept: Mutex<Kept>,
    records_max: usize,
}

#[derive(Default)]
struct Kept {
    records: BTreeMap<TokenId, Cached>,
    /// Grows with each `forget`: a record read before it is not kept.
    epoch: u64,
    /// All that was committed then, by the node's elapsed time, is in this node's state.
    touched_at: Option<Duration>,
    /// When unknown access keys were last looked up, or will be next.
    lookup_at: Option<Duration>,
}

struct Cached {
    project: ProjectId,
    record: TokenRecord,
    /// Log time of the read.
    since: Millis,
    /// Of an access key, once it was decrypted.
    signing_secret: Option<Arc<SigningSecret>>,
}

impl TokenCache {
    pub fn new(records_max: usize) -> TokenCache {
        TokenCache { kept: Mutex::default(), records_max }
    }

    fn lock(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get(&self, id: &TokenId, now: Millis) -> Option<(ProjectId, TokenRecord)> {
        let kept = self.lock();
        let Cached { project, record, since, .. } = kept.records.get(id)?;
        let believed = now < since.after(RECORD_LIFE);
        believed.then(|| (project.clone(), record.clone()))
    }

    fn is_touched(&self, now: Duration) -> bool {
        let touched_at = self.lock().touched_at;
        touched_at.is_some_and(|at| now.saturating_sub(at) < TOUCH_LIFE)
    }

    /// The state holds all that was committed at `at`. Records read before are looked up again: word of
    /// a revocation may still be on its way from the state to here.
    fn touch(&self, at: Duration) {
        let mut kept = self.lock();
        kept.touched_at = kept.touched_at.max(Some(at));
        kept.epoch += 1;
        kept.records.clear();
    }

    fn epoch(&self) -> u64 {
        self.lock().epoch
    }

    fn keep(&self, id: &TokenId, found: &(ProjectId, TokenRecord), now: Millis, epoch: u64) {
        let mut kept = self.lock();
        if kept.epoch != epoch {
            return;
        }
        if kept.records.len() >= self.records_max {
            // Full: begin again. What is in use comes back with one read each.
            kept.records.clear();
        }
        let (project, record) = found.clone();
        kept.records
            .insert(id.clone(), Cached { project, record, since: now, signing_secret: None });
    }

    pub fn signing_secret(&self, id: &TokenId) -> Option<Arc<SigningSecret>> {
        self.lock().records.get(id)?.signing_secret.clone()
    }

    /// Does nothing if the key's record is not cached, so that a revocation drops both.
    pub fn keep_signing_secret(&self, id: &TokenId, secret: Arc<SigningSecret>) {
        if let Some(cached) = self.lock().records.get_mut(id) {
            cached.signing_secret = Some(secret);
        }
    }

    /// How long a lookup of an unknown access key waits, so that they start once per `period`.
    pub fn lookup_delay(&self, now: Duration, period: Duration) -> Duration {
        let mut kept = self.lock();
        let at = kept.lookup_at.map_or(now, |at| if at > now { at } else { now.max(at + period) });
        kept.lookup_at = Some(at);
        at - now
    }

    pub fn forget(&self, id: &TokenId) {
        let mut kept = self.lock();
        kept.epoch += 1;
        kept.records.remove(id);
    }

    pub fn forget_all(&self) {
        let mut kept = self.lock();
        kept.epoch += 1;
        kept.records.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bessemer_model::Role;

    const TOKEN: &str = concat!(
        "bsm_0123456789abcdef_",
        "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"
    );

    #[test]
    fn tokens_read_back_as_shown_and_nothing_else_is_one() {
        let secret = Secret::parse(TOKEN).expect("a token");
        assert_eq!(secret.show(), TOKEN);
        for wrong in [
            "",
            "bsm_",
            "bsm_0123456789abcdef",
            &TOKEN[..TOKEN.len() - 1],
            &TOKEN.to_uppercase(),
            &format!("{TOKEN}0"),
            &TOKEN.replace("bsm_0", "bsm_é"),
            &TOKEN.replacen('f', "g", 1),
        ] {
            assert!(Secret::parse(wrong).is_none(), "{wrong}");
        }
    }

    #[test]
    fn hashes_depend_on_the_id_and_on_the_secret() {
        let one = Secret::parse(TOKEN).expect("a token");
        let other_id = Secret { id: TokenId::new("1123456789abcdef"), bytes: one.bytes };
        let mut bytes = one.bytes;
        bytes[31] ^= 1;
        let other_secret = Secret { id: one.id.clone(), bytes };
        assert!(!same(&one.hash(), &other_id.hash()));
        assert!(!same(&one.hash(), &other_secret.hash()));
    }

    fn record(id: &TokenId) -> (ProjectId, TokenRecord) {
        let record = TokenRecord {
            id: id.clone(),
            secret_hash: [0; 32],
            role: Role::Reader,
            name: "".into(),
            expires_at: None,
            allow: Default::default(),
        };
        (ProjectId::new("p"), record)
    }

    #[test]
    fn a_record_read_before_a_revocation_is_not_kept() {
        let cache = TokenCache::new(2);
        let id = TokenId::new("t");
        let epoch = cache.epoch();
        cache.forget(&id);
        cache.keep(&id, &record(&id), Millis(0), epoch);
        assert!(cache.get(&id, Millis(0)).is_none());
        cache.keep(&id, &record(&id), Millis(0), cache.epoch());
        assert!(cache.get(&id, Millis(4_999)).is_some());
        assert!(cache.get(&id, Millis(5_000)).is_none(), "it is too old");
    }

    #[test]
    fn what_was_read_before_a_touch_is_looked_up_again() {
        let cache = TokenCache::new(2);
        let id = TokenId::new("t");
        let epoch = cache.epoch();
        cache.keep(&id, &record(&id), Millis(0), epoch);
        assert!(cache.get(&id, Millis(0)).is_some() && !cache.is_touched(Duration::ZERO));
        cache.touch(Duration::from_secs(1));
        assert!(cache.get(&id, Millis(0)).is_none());
        cache.keep(&id, &record(&id), Millis(0), epoch);
        assert!(cache.get(&id, Millis(0)).is_none(), "it was read before");
        assert!(cache.is_touched(Duration::from_secs(2)));
        assert!(!cache.is_touched(Duration::from_secs(1) + TOUCH_LIFE));
    }

    #[test]
    fn lookups_of_unknown_access_keys_start_together() {
        let (cache, ms) = (TokenCache::new(2), Duration::from_millis);
        let delay = |now| cache.lookup_delay(ms(now), ms(50)).as_millis();
        assert_eq!([0, 0, 10, 49, 60, 200].map(delay), [0, 50, 40, 1, 40, 0]);
    }

    #[test]
    fn the_cache_is_bounded() {
        let cache = TokenCache::new(2);
        for id in ["a", "b", "c"].map(TokenId::new) {
            cache.keep(&id, &record(&id), Millis(0), cache.epoch());
        }
        assert_eq!(cache.lock().records.len(), 1);
    }
}
