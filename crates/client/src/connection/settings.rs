//! The constructors and settings that all three clients have.

/// The settings that [`Producer`](crate::Producer), [`Consumer`](crate::Consumer) and
/// [`Operator`](crate::Operator) share.
macro_rules! settings {
    ($client:ident) => {
        impl $client {
            /// Connects to this bus as this client. Nothing is sent before the first call.
            pub fn new(config: $crate::BusConfig) -> Result<Self, $crate::BusConfigError> {
                Self::with_ports(
                    config,
                    std::sync::Arc::new($crate::ports::SystemClock),
                    std::sync::Arc::new($crate::ports::SystemRandom),
                )
            }

            /// The same, and trusts these authorities for this bus.
            pub fn with_authorities(
                config: $crate::BusConfig,
                authorities: &$crate::http::Authorities,
            ) -> Result<Self, $crate::BusConfigError> {
                let clock = std::sync::Arc::new($crate::ports::SystemClock);
                let random = std::sync::Arc::new($crate::ports::SystemRandom);
                $crate::connection::Connection::trusting(&config, authorities, None, clock, random)
                    .map(Self::from)
            }

            /// The same with another clock and other randomness, for tests.
            pub fn with_ports(
                config: $crate::BusConfig,
                clock: std::sync::Arc<dyn $crate::ports::Clock>,
                random: std::sync::Arc<dyn $crate::ports::Random>,
            ) -> Result<Self, $crate::BusConfigError> {
                Ok($crate::connection::Connection::new(&config, None, clock, random)?.into())
            }

            /// How long a call is retried after its first failure: 60 s by default.
            #[must_use]
            pub fn patience(mut self, patience: std::time::Duration) -> Self {
                self.0.patience = patience;
                self
            }

            /// How long one request may take: 15 s by default.
            #[must_use]
            pub fn timeout(mut self, timeout: std::time::Duration) -> Self {
                self.0.timeout = timeout;
                self
            }

            /// Calls this function before each pause, for logs.
            #[must_use]
            pub fn on_retry(
                mut self,
                notify: impl Fn(&$crate::Retrying<'_>) + Send + Sync + 'static,
            ) -> Self {
                self.0.on_retry = Some(std::sync::Arc::new(notify));
                self
            }

            /// A valid access token, for requests that another HTTP client sends.
            pub async fn access_token(&self) -> Result<$crate::Secret, $crate::Error> {
                self.0.access_token().await
            }

            /// The client id.
            #[must_use]
            pub fn client_id(&self) -> String {
                self.0.tokens.client_id()
            }
        }

        impl std::fmt::Debug for $client {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($client))
                    .field("client_id", &self.client_id())
                    .finish_non_exhaustive()
            }
        }
    };
}
pub(crate) use settings;
