//! Pools: runners by name, what is set for them, and how they stand.
//!
//! Not here: which slots are free for whom (`engine`). Each group keeps the slots of its own projects.

use bessemer_engine::Fault;
use bessemer_engine::read_demand::{self, Demand};
use bessemer_engine::read_pools::{self, Pools};
use bessemer_model::work::{PoolSettings, Reserved};
use bessemer_model::{
    AuditClass, Command, Millis, Outcome, PoolName, ProjectId, Rejection, WorkCommand, smoke,
};

use crate::audit::Change;
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::groups::Group;
use crate::service::{Freshness, Service, keyed, mismatched};

impl Service {
    /// Says whose some of the pool's slots are from now on, how soon its tasks are to begin and what they may take. For the operator.
    /// Refuses: `ProjectMissing`; `PoolTooSmall` for more than its runners can keep. Where there are several groups, some
    /// may have done it then.
    pub async fn put_pool(
        &self,
        caller: &Caller,
        pool: &PoolName,
        settings: PoolSettings,
    ) -> Result<(), ServiceError> {
        caller.may_operate()?;
        let change = Change::new(AuditClass::Cluster, "put_pool", pool)
            .with_list(
                "reserved",
                settings.reserved.iter().map(|one| format!("{}:{}", one.project, one.slots)),
            )
            .with("project_only", settings.project_only.as_ref())
            .with("memory_mib", settings.limits.memory_mib)
            .with("disk_mib", settings.limits.disk_mib);
        self.audited(caller, change, self.put_pool_in_groups(pool, settings)).await
    }

    async fn put_pool_in_groups(
        &self,
        pool: &PoolName,
        settings: PoolSettings,
    ) -> Result<(), ServiceError> {
        // Every group stores the restriction, but only one knows the project.
        if let Some(project) = settings.project_only.as_ref().filter(|id| !id.as_str().is_empty()) {
            self.project(Caller::admin(), project, Freshness::Current).await?;
        }
        for group in self.groups.all() {
            let is_its =
                |one: &&Reserved| std::ptr::eq(self.groups.of_project(&one.project), group);
            let reserved: Vec<Reserved> =
                settings.reserved.iter().filter(is_its).cloned().collect();
            // Where some have slots of their own, nobody else's tasks are waited for.
            let is_meant = settings.reserved.is_empty() || !reserved.is_empty();
            let start_within = settings.start_within.filter(|_| is_meant);
            let settings = PoolSettings { reserved, start_within, ..settings.clone() };
            let command = WorkCommand::PutPool { pool: pool.clone(), settings };
            self.do_in(group, command).await?;
        }
        Ok(())
    }

    /// Forgets what is set. Its runners go on, and so do its tasks. For the operator. Refuses: `PoolMissing`.
    pub async fn delete_pool(&self, caller: &Caller, pool: &PoolName) -> Result<(), ServiceError> {
        caller.may_operate()?;
        let change = Change::new(AuditClass::Cluster, "delete_pool", pool);
        self.audited(caller, change, self.delete_pool_in_groups(pool)).await
    }

    async fn delete_pool_in_groups(&self, pool: &PoolName) -> Result<(), ServiceError> {
        let mut missing = 0;
        for group in self.groups.all() {
            match self.do_in(group, WorkCommand::DeletePool { pool: pool.clone() }).await {
                // It was deleted there when this was asked before.
                Err(ServiceError::Rejected(Rejection::PoolMissing { .. })) => missing += 1,
                done => done?,
            }
        }
        match missing < self.groups.all().len() {
            true => Ok(()),
            false => Err(Rejection::PoolMissing { pool: pool.clone() }.into()),
        }
    }

    /// All there are, by name. For everybody with a token, who is told of no other project.
    pub async fn pools(
        &self,
        caller: &Caller,
        freshness: Freshness,
    ) -> Result<Pools, ServiceError> {
        caller.may_read_cluster()?;
        for group in self.groups.all() {
            self.catch_up(group, freshness).await?;
        }
        let mut pools = self.pools_here()?;
        if caller.may_inspect_cluster().is_err() {
            let is_own = |project: &ProjectId| caller.is_in(project).is_ok();
            pools.retain(|_, pool| {
                pool.is_declared && pool.settings.project_only.as_ref().is_none_or(is_own)
            });
            for pool in pools.values_mut() {
                pool.settings.reserved.retain(|one| is_own(&one.project));
            }
        }
        Ok(pools)
    }

    /// The same as this node has them now, for the operator.
    pub fn pools_here(&self) -> Result<Pools, Fault> {
        let mut pools = Pools::new();
        for group in self.groups.all() {
            let now = self.present_log_time(group);
            let paused = group.consensus.cluster().tasks_paused;
            for (name, mut pool) in group.consensus.find(|rows| read_pools::pools(rows, now))? {
                pool.demand = pool.demand.unless_paused(paused);
                pools.entry(name).or_default().add(pool);
            }
        }
        Ok(pools)
    }

    /// Of all groups together. For operators, and for the pool's runners.
    pub async fn pool_demand(
        &self,
        caller: &Caller,
        pool: &PoolName,
        freshness: Freshness,
    ) -> Result<Demand, ServiceError> {
        caller.may_scale(pool)?;
        let mut demand = Demand::default();
        for group in self.groups.all() {
            self.catch_up(group, freshness).await?;
            let now = self.present_log_time(group);
            let own = group.consensus.find(|rows| read_demand::of_pool(rows, pool, now))?;
            demand.merge(own.unless_paused(group.consensus.cluster().tasks_paused));
        }
        Ok(demand)
    }

    /// The log time that an entry would get now. The applied one stands still between entries.
    pub(crate) fn present_log_time(&self, group: &Group) -> Millis {
        let offset_ms = group.consensus.status().log_time_offset.0;
        let now = Millis(self.runtime.wall_ms().saturating_add_signed(offset_ms));
        now.max(group.consensus.log_time())
    }

    /// Says so if `pool` is restricted to another project than this one.
    pub fn restriction_hint(
        &self,
        project: &ProjectId,
        pool: &PoolName,
    ) -> Result<Option<String>, ServiceError> {
        let only = self.look(project, |rows| read_pools::project_only(rows, pool))?;
        let is_excluded =
            only.is_some_and(|only| only != *project) && smoke::expiry(project).is_none();
        Ok(is_excluded.then(|| Rejection::PoolRestricted { pool: pool.clone() }.to_string()))
    }

    /// With the token whoever bears it takes tasks of this pool alone, for as long as the operator's token is the same.
    /// For the operator. Refuses: `NoAdminToken`, for want of a key.
    pub async fn pool_token(
        &self,
        caller: &Caller,
        pool: &PoolName,
    ) -> Result<String, ServiceError> {
        caller.may_operate()?;
        let secrets = self.keyring.legacy.as_ref().ok_or(ServiceError::NoAdminToken)?;
        let change = Change::new(AuditClass::Cluster, "pool_token", pool);
        self.audited(caller, change, async { Ok(secrets.pool_token(pool)) }).await
    }

    async fn do_in(&self, group: &Group, command: WorkCommand) -> Result<(), ServiceError> {
        let request = keyed(&ProjectId::new(""), Command::Work(command), None);
        match group.consensus.propose(request, self.options.patience).await? {
            Outcome::Done => Ok(()),
            _ => mismatched("Work"),
        }
    }
}
