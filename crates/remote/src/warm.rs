//! Converts warm jobs and plans to and from the runner protocol.

use bessemer_model::CodeId;
use bessemer_model::work::{WarmJob, WarmPlan, WarmVersion};
use bessemer_wire_core::v1;

use crate::shapes::{self, Unreadable, variable, variable_of};

pub(crate) fn version_of(WarmVersion { code, stamp }: WarmVersion) -> v1::WarmVersion {
    v1::WarmVersion { code: code.0, stamp }
}

pub fn version(v1::WarmVersion { code, stamp }: v1::WarmVersion) -> WarmVersion {
    WarmVersion { code: CodeId(code), stamp }
}

pub(crate) fn job_of(WarmJob { version, variables }: WarmJob) -> v1::WarmJob {
    let variables = variables.into_iter().map(variable_of).collect();
    v1::WarmJob { version: Some(version_of(version)), variables }
}

pub(crate) fn job(job: v1::WarmJob) -> Result<WarmJob, Unreadable> {
    let version = version(job.version.ok_or(Unreadable("version"))?);
    Ok(WarmJob { version, variables: job.variables.into_iter().map(variable).collect() })
}

pub fn plan_of(WarmPlan { stale, standby }: WarmPlan) -> v1::GetWarmPlanResponse {
    v1::GetWarmPlanResponse {
        stale: stale.into_iter().map(version_of).collect(),
        standby: standby.into_iter().map(shapes::job_of).collect(),
    }
}

/// Leaves out standby jobs that this release cannot read. Their tasks report that.
#[cfg(any(test, feature = "calls"))]
pub(crate) fn plan(
    v1::GetWarmPlanResponse { stale, standby }: v1::GetWarmPlanResponse,
) -> WarmPlan {
    WarmPlan {
        stale: stale.into_iter().map(version).collect(),
        standby: standby.into_iter().filter_map(|job| shapes::job(job).ok()).collect(),
    }
}

#[cfg(test)]
mod tests {
    use bessemer_model::work::{Job, Program};
    use bessemer_model::{CodeName, Millis, TaskId};

    use super::*;

    #[test]
    fn a_plan_reads_back_with_the_permissions_of_its_jobs() {
        let (handler, allow) = ("a.f".into(), ["post:a".parse().unwrap()].into());
        let program = Program { warm: true, handler, allow, ..Default::default() };
        let version = WarmVersion { code: CodeId(3), stamp: 4 };
        let mut job = Job::new(TaskId(0), CodeName::new("a"), program, Millis(1));
        job.warm_min = 2;
        job.warm = Some(Box::new(WarmJob { version, variables: vec![("A".into(), "b".into())] }));
        let given = WarmPlan { stale: vec![version], standby: vec![job] };
        assert_eq!(plan(plan_of(given.clone())), given);
    }
}
