//! Container events. The engine's events only trigger an inspection; the agent receives the inspected
//! container. If events may have been missed, it is asked to resynchronize.

use crate::engine::REQUEST_TIMEOUT;
use crate::error::with_timeout;
use crate::{Engine, EngineError};
use agent::{Container, ContainerId};
use bollard::models::EventMessage;
use bollard::query_parameters::EventsOptionsBuilder;
use futures::{Stream, StreamExt};
use std::pin::Pin;
use std::time::Duration;
use tokio::sync::mpsc;

/// Interval of pings, which detect an engine that hangs while the event stream is open.
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// Delay between attempts to reconnect to the engine.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Number of buffered events.
const CHANNEL_CAPACITY: usize = 256;

/// A change of the cluster's containers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContainerEvent {
    /// The current state of a container that has changed.
    Updated(Container),
    /// A container was removed.
    Removed(ContainerId),
    /// The engine sent a signal to a container.
    Signalled(ContainerId),
    /// Events may have been missed, because the connection is new or was interrupted. List all containers.
    ResyncNeeded,
}

type Events = Pin<Box<dyn Stream<Item = Result<EventMessage, bollard::errors::Error>> + Send>>;

impl Engine {
    /// Streams the events of this cluster's containers until the receiver is dropped. The first event is
    /// [`ContainerEvent::ResyncNeeded`].
    pub fn container_events(&self) -> mpsc::Receiver<ContainerEvent> {
        let (sender, receiver) = mpsc::channel(CHANNEL_CAPACITY);
        let engine = self.clone();
        tokio::spawn(async move {
            while !sender.is_closed() {
                // The receiver gets one event for an interruption, not one for each attempt to reconnect.
                let _ = engine.follow_events(&sender).await;
                *engine.lock_default_log_driver().await = None;
                if sender.send(ContainerEvent::ResyncNeeded).await.is_err() {
                    return;
                }
                while !sender.is_closed() && engine.ping().await.is_err() {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        });
        receiver
    }

    /// Forwards events until the engine stops answering or the receiver is dropped.
    async fn follow_events(
        &self,
        sender: &mpsc::Sender<ContainerEvent>,
    ) -> Result<(), EngineError> {
        let mut events = self.events().await?;
        let mut ping = tokio::time::interval(PING_INTERVAL);
        if sender.send(ContainerEvent::ResyncNeeded).await.is_err() {
            return Ok(());
        }
        loop {
            tokio::select! {
                event = events.next() => match event {
                    Some(event) => {
                        let Some(change) = self.container_event(event?).await? else { continue };
                        if sender.send(change).await.is_err() {
                            return Ok(());
                        }
                    }
                    None => return Ok(()),
                },
                _ = ping.tick() => self.ping().await?,
                () = sender.closed() => return Ok(()),
            }
        }
    }

    /// Subscribes to events from the engine's current time on, so that none is lost between the subscription
    /// and the listing that follows it.
    async fn events(&self) -> Result<Events, EngineError> {
        let client = self.client().await?;
        let now =
            with_timeout(REQUEST_TIMEOUT, client.info()).await?.system_time.unwrap_or_default();
        let now = now.parse::<jiff::Timestamp>().map_or(0, jiff::Timestamp::as_second);
        let mut filters = self.cluster_label_filter();
        filters.insert("type".to_owned(), vec!["container".to_owned()]);
        filters.insert("event".to_owned(), EVENT_ACTIONS.map(str::to_owned).to_vec());
        let filters = filters.into_iter().collect();
        let options = EventsOptionsBuilder::default().since(&now.to_string()).filters(&filters);
        Ok(Box::pin(client.events(Some(options.build()))))
    }

    async fn container_event(
        &self,
        event: EventMessage,
    ) -> Result<Option<ContainerEvent>, EngineError> {
        let Some(id) = event.actor.and_then(|a| a.id).map(ContainerId) else { return Ok(None) };
        if event.action.as_deref() == Some("destroy") {
            return Ok(Some(ContainerEvent::Removed(id)));
        }
        if event.action.as_deref() == Some("kill") {
            return Ok(Some(ContainerEvent::Signalled(id)));
        }
        // A container that has disappeared since then has its own `destroy` event.
        Ok(self.inspect(&id).await?.map(ContainerEvent::Updated))
    }
}

/// Event actions that matter. The `exec_*` events, which health checks produce every few seconds, are left
/// out.
const EVENT_ACTIONS: [&str; 8] =
    ["start", "kill", "die", "oom", "pause", "unpause", "health_status", "destroy"];
