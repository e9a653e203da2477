//! Runners, as those see them who have tasks for them.

use std::collections::BTreeSet;

use bessemer_duties::ImagePolicy;
use bessemer_engine::read_work::{self, RunnerView, TaskView};
use bessemer_model::work::{Architecture, CodeSettings, Requirements};
use bessemer_model::{PoolName, ProjectId};

use super::resources::missing_mounts;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

impl Service {
    /// All runners there are, of all groups, lost ones too. For everybody with a token: they are named
    /// after nodes, and say nothing of any project.
    pub async fn runners(&self, freshness: Freshness) -> Result<Vec<RunnerView>, ServiceError> {
        let mut runners = Vec::new();
        for group in self.groups.all() {
            let view = self.view_of(group, freshness).await?;
            runners.extend(read_work::runners(view.as_ref())?);
        }
        Ok(runners)
    }

    /// The stacks that the live runners are configured with; `None` if none of them reports any.
    pub async fn stacks(&self) -> Result<Option<BTreeSet<Box<str>>>, ServiceError> {
        let live =
            self.runners(Freshness::Current).await?.into_iter().filter(|runner| !runner.lost);
        let stacks: BTreeSet<Box<str>> =
            live.filter_map(|runner| runner.capabilities).flat_map(|known| known.stacks).collect();
        Ok(Some(stacks).filter(|stacks| !stacks.is_empty()))
    }

    /// A warning if tasks with these settings wait in some pools, which have no container runner.
    pub fn image_warning(
        &self,
        project: &ProjectId,
        settings: &CodeSettings,
    ) -> Result<Option<String>, ServiceError> {
        let image = &settings.program.image;
        if image.is_empty() {
            return Ok(None);
        }
        let runners = self.look(project, read_work::runners)?;
        let policy = ImagePolicy::new(&runners);
        let live = runners.iter().filter(|runner| !runner.lost);
        let mut pools: BTreeSet<&PoolName> = live.flat_map(|runner| &runner.pools).collect();
        let needs = Requirements { image: image.clone(), ..Requirements::default() };
        pools.retain(|pool| policy.eligible(pool, &needs).is_empty());
        if pools.is_empty() {
            return Ok(None);
        }
        let pools = pools.iter().map(|pool| pool.as_str()).collect::<Vec<&str>>().join(", ");
        Ok(Some(format!(
            "No runner of pool {pools} has a container engine, so tasks there wait for one that can \
             run image {image}. Set container_engine on a runner, or declare a stack of that name"
        )))
    }

    /// Why a waiting task is kept from the runners of its pool by its requirements, if it is.
    pub fn requirements_hint(
        &self,
        project: &ProjectId,
        task: &TaskView,
    ) -> Result<Option<String>, ServiceError> {
        let needs =
            self.look(project, |rows| read_work::requirements(rows, task.code, task.revision))?;
        self.needs_hint(project, &task.pool, &needs)
    }

    /// Why `needs` keep tasks from some runners of `pool`, if they do.
    pub(crate) fn needs_hint(
        &self,
        project: &ProjectId,
        pool: &PoolName,
        needs: &Requirements,
    ) -> Result<Option<String>, ServiceError> {
        let runners = self.look(project, read_work::runners)?;
        let policy = ImagePolicy::new(&runners);
        let (eligible, image) = (policy.eligible(pool, needs), &needs.image);
        let serving = runners.iter().filter(|runner| !runner.lost && runner.pools.contains(pool));
        let matching =
            serving.clone().filter(|it| needs.match_architecture_of(it.capabilities.as_ref()));
        Ok(if eligible.len() == serving.count() {
            None
        } else if let Some(hint) = missing_architecture(&runners, pool, needs.architecture) {
            Some(hint)
        } else if let Some(hint) = missing_mounts(&runners, project, pool, &needs.mounts) {
            Some(hint)
        } else if needs.mounts.volumes.is_some() && !eligible.is_empty() {
            Some(format!("The task needs a free slot on a runner of pool {pool} with its volumes"))
        } else if let Some(required) =
            needs.architecture.filter(|_| eligible.len() == matching.count())
        {
            Some(format!(
                "The package's native code needs a free slot on an {required} runner of pool {pool}"
            ))
        } else if eligible.is_empty() {
            Some(format!(
                "Image {image} needs a container runner, and pool {pool} has none. Set \
                 container_engine on a runner, or declare a stack of that name"
            ))
        } else {
            Some(format!("Image {image} needs a free slot on a container runner of pool {pool}"))
        })
    }
}

/// The problem and its remedy, if `pool` has live runners and none has the `required` architecture.
pub(crate) fn missing_architecture(
    runners: &[RunnerView],
    pool: &PoolName,
    required: Option<Architecture>,
) -> Option<String> {
    let required = required?;
    let serving = runners.iter().filter(|runner| !runner.lost && runner.pools.contains(pool));
    let present = BTreeSet::from_iter(serving.map(|it| Architecture::of(it.capabilities.as_ref())));
    let alternative = match present.first().filter(|_| !present.contains(&required))? {
        Architecture::Other => String::new(),
        other => {
            format!(", or set platform = \"{other}\" in [package] and deploy with --move-waiting")
        }
    };
    Some(format!(
        "The package's native code needs an {required} runner, and pool {pool} has none. Add \
         one{alternative}"
    ))
}
