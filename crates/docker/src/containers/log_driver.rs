//! The log configuration of new containers.

use crate::engine::REQUEST_TIMEOUT;
use crate::error::with_timeout;
use crate::{Engine, EngineError};
use agent::ContainerLogging;
use bollard::models::HostConfigLogConfig;

const JSON_FILE: &str = "json-file";

impl Engine {
    /// Returns the log configuration for a create request, or `None` to use that of the engine.
    pub(crate) async fn log_config(
        &self,
        logging: &ContainerLogging,
    ) -> Result<Option<HostConfigLogConfig>, EngineError> {
        let (driver, options) = match logging {
            ContainerLogging::Configured(logging) => (logging.driver.as_str(), &logging.options),
            ContainerLogging::EngineDefault { json_file_options } => {
                if self.default_log_driver().await? != JSON_FILE {
                    return Ok(None);
                }
                (JSON_FILE, json_file_options)
            }
        };
        let options = options.clone().into_iter().collect();
        Ok(Some(HostConfigLogConfig { typ: Some(driver.to_owned()), config: Some(options) }))
    }

    async fn default_log_driver(&self) -> Result<String, EngineError> {
        if let Some(driver) = &*self.lock_default_log_driver().await {
            return Ok(driver.clone());
        }
        let info = with_timeout(REQUEST_TIMEOUT, self.client().await?.info()).await?;
        let driver = info.logging_driver.unwrap_or_else(|| JSON_FILE.to_owned());
        *self.lock_default_log_driver().await = Some(driver.clone());
        Ok(driver)
    }
}
