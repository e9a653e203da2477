//! Changes to the alerts of a queue.
//!
//! Not here: firing them, which the engine does.

use bessemer_model::alert::{Alert, AlertsPatch};
use bessemer_model::message::shortened;
use bessemer_model::{ProjectId, QueueName, QueuePatch, Rejection};

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::Service;

impl Service {
    /// Changes the alerts of an existing pull queue, and returns all of them.
    pub async fn change_alerts(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        change: AlertsPatch,
        key: Option<&str>,
    ) -> Result<Vec<Alert>, ServiceError> {
        let patch = QueuePatch { alerts: Some(change), must_exist: true, ..QueuePatch::default() };
        Ok(self.put_queue(caller, project, queue, patch, key).await?.0.alerts)
    }

    /// Removes one alert. Unlike `AlertsPatch::Remove`, it rejects an unknown id: `SettingInvalid`.
    pub async fn remove_alert(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        id: &str,
        key: Option<&str>,
    ) -> Result<Vec<Alert>, ServiceError> {
        let parsed = id.parse().ok();
        if let Some(current) = self.current_settings(caller, project, &queue).await?
            && !current.alerts.iter().any(|alert| Some(alert.id) == parsed)
            && !self.is_retry(project, key)?
        {
            let why = format!(
                "Queue {queue} has no alert {:?}. List them with `bessemer queue alert list`",
                shortened(id)
            );
            return Err(Rejection::setting(why).into());
        }
        let change = AlertsPatch::Remove(Vec::from_iter(parsed));
        self.change_alerts(caller, project, queue, change, key).await
    }
}
