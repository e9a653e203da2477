//! Which idle instances a runner should stop, and which it should keep ready.
//!
//! Invariant: a runner gets the secrets and the package of a standby job only while it could be
//! assigned that code's tasks in its default pool.

use bessemer_engine::{Fault, read_pools, read_warm, read_work};
use bessemer_model::work::warm::WARM_VERSIONS_MAX;
use bessemer_model::work::{
    Job, Program, Requirements, Sensitive, TaskCredential, WarmPlan, WarmVersion,
};
use bessemer_model::{ClusterState, PackageId, PoolName, RunnerId};
use bessemer_seam::kv::KvRead;

use super::Desk;
use crate::images::ImagePolicy;
use crate::job_secrets::{add_login, add_secrets};

/// Code packages of a group whose `warm_min` is honored, the oldest first.
const STANDBY_CODES_MAX: usize = 256;
/// A plan must fit in a gRPC message of 4 MiB. Jobs that exceed this are left out.
const STANDBY_BYTES_MAX: usize = 3 << 20;

impl Desk {
    /// As `Dispatcher::warm_plan`. While nothing is warm, this is one scan of an empty range.
    pub fn read_warm_plan(
        &self,
        rows: &dyn KvRead,
        cluster: &ClusterState,
        runner: &RunnerId,
        versions: &[WarmVersion],
    ) -> Result<WarmPlan, Fault> {
        let (mut standby, mut bytes_left) = (Vec::new(), STANDBY_BYTES_MAX);
        for mut job in standby_jobs(rows, cluster, runner)? {
            let Some(project) = self.tokens.project_id(rows, job.project)? else { continue };
            add_login(&self.keyring, rows, &project, &mut job)?;
            add_secrets(&self.keyring, rows, &project, &mut job)?;
            let for_iron = !job.program.allow.is_empty();
            job.credential =
                Some(TaskCredential { project, token: Sensitive("".into()), for_iron });
            if let (None, Some(left)) = (&job.problem, bytes_left.checked_sub(bytes_of(&job))) {
                bytes_left = left;
                standby.push(job);
            }
        }
        Ok(WarmPlan { stale: stale(rows, cluster, runner, versions)?, standby })
    }

    /// Whether one of the runner's standby jobs has this package.
    pub fn is_standby_package(
        rows: &dyn KvRead,
        cluster: &ClusterState,
        runner: &RunnerId,
        package: PackageId,
    ) -> Result<bool, Fault> {
        let jobs = standby_jobs(rows, cluster, runner)?;
        Ok(jobs.iter().any(|job| job.program.package == Some(package)))
    }
}

fn stale(
    rows: &dyn KvRead,
    cluster: &ClusterState,
    runner: &RunnerId,
    versions: &[WarmVersion],
) -> Result<Vec<WarmVersion>, Fault> {
    let versions = &versions[..versions.len().min(WARM_VERSIONS_MAX)];
    if versions.is_empty() || cluster.tasks_paused {
        return Ok(versions.to_vec());
    }
    let runners = read_work::runners(rows)?;
    let Some(own) = runners.iter().find(|it| it.id == *runner && !it.lost && !it.drained) else {
        return Ok(versions.to_vec());
    };
    let mut stale = Vec::new();
    for version in versions {
        let newest = match read_warm::newest_job(rows, version.code, runner)? {
            Some((job, _)) if any_admits(rows, &own.pools, job.project)? => job.warm,
            Some(_) | None => None,
        };
        if newest.is_none_or(|newest| newest.version != *version) {
            stale.push(*version);
        }
    }
    Ok(stale)
}

fn any_admits(rows: &dyn KvRead, pools: &[PoolName], project: u64) -> Result<bool, Fault> {
    pools.iter().try_fold(false, |any, pool| Ok(any || read_pools::admits(rows, pool, project)?))
}

/// Without secrets and credentials.
fn standby_jobs(
    rows: &dyn KvRead,
    cluster: &ClusterState,
    runner: &RunnerId,
) -> Result<Vec<Job>, Fault> {
    let (mut jobs, codes) = (Vec::new(), read_warm::standby_codes(rows, STANDBY_CODES_MAX)?);
    if codes.is_empty() || cluster.tasks_paused {
        return Ok(jobs);
    }
    let runners = read_work::runners(rows)?;
    let Some(own) = runners.iter().find(|it| it.id == *runner && it.offered() > 0) else {
        return Ok(jobs);
    };
    let policy = ImagePolicy::new(&runners);
    for code in codes {
        let Some((mut job, settings)) = read_warm::newest_job(rows, code, runner)? else {
            continue;
        };
        let pool = settings.scheduling.defaults.pool_for(PoolName::inherited());
        if !read_pools::admits(rows, &pool, job.project)? {
            continue;
        }
        if !job.program.resources().fits_in(&own.largest(read_pools::limits(rows, &pool)?)) {
            continue;
        }
        let eligible = policy.eligible(&pool, &Requirements::of(&settings));
        if eligible.contains(&runner) {
            if let Some(image) = read_work::pinned_image(rows, code, job.revision)? {
                job.program.image = image;
            }
            jobs.push(job);
        }
    }
    Ok(jobs)
}

/// An upper estimate of its encoded size.
fn bytes_of(job: &Job) -> usize {
    const FIXED_BYTES: usize = 1_024;
    const FRAMING_BYTES: usize = 8;
    let Program { image, command, runtime, file_name, config, env, allow, .. } = &job.program;
    let texts = [image, command, runtime, file_name, config]
        .into_iter()
        .chain(env.iter().flat_map(|(name, value)| [name, value]))
        .chain(job.secrets.iter().flat_map(|(name, value)| [name, &value.0]))
        .chain(job.login.iter().flat_map(|login| [&login.user, &login.password]));
    let lengths = texts.map(|text| text.len()).chain(allow.iter().map(|it| it.to_string().len()));
    FIXED_BYTES + lengths.map(|length| length + FRAMING_BYTES).sum::<usize>()
}
