//! Databases, partners, and an HTTP endpoint whose every answer the test gives.

use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, Response};
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use storybus_edi::{Error, Partner, SelfSigned, Store, now};
use storybus_sender::ports::SystemClock;
use storybus_sender::{Outbox, Target};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

pub(crate) const INVOICE: &str = include_str!("../data/invoice.edi");
pub(crate) const CONTRL: &str = include_str!("../data/contrl.edi");
pub(crate) const APERAK: &str = include_str!("../data/aperak.edi");
pub(crate) const X12_INVOICE: &str = include_str!("../data/invoice.x12");
pub(crate) const X12_997: &str = include_str!("../data/997.x12");
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// Runs `async fn $test(Database)` on both databases. `$connection` names sqlx's type in it.
macro_rules! on_both {
    ($test:ident, |$database:ident $(, $connection:ident)?| $body:block) => {
        mod $test {
            use super::*;

            #[tokio::test]
            async fn sqlite() {
                let $database = crate::support::Database::new(None).await;
                $(type $connection = sqlx::SqliteConnection;)?
                $body
            }

            #[tokio::test]
            async fn postgres() {
                let $database = crate::support::Database::new(Some(storybus_testpg::database().await)).await;
                $(type $connection = sqlx::PgConnection;)?
                $body
            }
        }
    };
}
pub(crate) use on_both;

pub(crate) struct Database {
    pub(crate) url: String,
    pub(crate) outbox: Outbox,
    pub(crate) store: Store,
    pub(crate) directory: TempDir,
}

impl Database {
    pub(crate) async fn new(postgres: Option<String>) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let url = postgres.unwrap_or_else(|| format!("sqlite:{}/hub.db", directory.path().display()));
        let outbox = Outbox::open(&url).unwrap();
        outbox.migrate().await.unwrap();
        let store = Store::new(outbox.clone());
        assert_eq!(store.probe().await, Err(Error::NoTables));
        assert_eq!(
            (store.migrate().await, store.migrate().await),
            (Ok(true), Ok(false))
        );
        Self {
            url,
            outbox,
            store,
            directory,
        }
    }
}

pub(crate) fn acme() -> Target {
    Target::new("acme").unwrap()
}

/// An interchange with one message. `segments` lacks the last terminator.
pub(crate) fn edifact((from, to): (&str, &str), control: u32, kind: &str, segments: &str) -> String {
    let count = segments.split('\'').count() + 2;
    format!(
        "UNB+UNOC:3+{from}+{to}+261005:0930+{control}'UNH+1+{kind}:D:96A:UN'{segments}'UNT+{count}+1'UNZ+1+{control}'"
    )
}

/// An interchange with one group. Each of `sets` lacks the last terminator.
pub(crate) fn x12(
    (from, to): (&str, &str),
    control: u32,
    (group, kind): (&str, &str),
    sets: &[&str],
) -> String {
    let mut text = format!(
        "ISA*00*{0:10}*00*{0:10}*ZZ*{from:15}*ZZ*{to:15}*261005*0930*U*00401*{control:09}*0*P*>~\
         GS*{group}*{from}*{to}*20261005*0930*{control}*X*004010~",
        ""
    );
    for (number, set) in (1..).zip(sets) {
        let count = set.split('~').count() + 2;
        text += &format!("ST*{kind}*{number:04}~{set}~SE*{count}*{number:04}~");
    }
    format!("{text}GE*{}*{control}~IEA*1*{control:09}~", sets.len())
}

/// The partner `to`, as `from` configures it. `table` is `as2` or `as4`, and has further settings.
/// `general` are those outside of it.
pub(crate) fn partner(
    directory: &Path,
    (from, to): (&str, &str),
    url: &str,
    general: &str,
    (table, settings): (&str, &str),
) -> Arc<Partner> {
    static KEYS: LazyLock<[(&str, SelfSigned); 2]> = LazyLock::new(|| {
        ["hub", "acme"].map(|name| {
            (
                name,
                SelfSigned::generate(name, now(&SystemClock), Duration::from_hours(24)).unwrap(),
            )
        })
    });
    for (name, pair) in &*KEYS {
        std::fs::write(directory.join(format!("{name}.key")), pair.key.expose()).unwrap();
        std::fs::write(directory.join(format!("{name}.crt")), &pair.certificate).unwrap();
    }
    let is_told = general.contains("memory") || general.contains("dedupes = false");
    let memory = if is_told { "" } else { "memory = '5d'" };
    let text = format!(
        "url = '{url}'\n{general}\n{memory}\n\
         retry = {{ resends = 1, first_delay = '1h', max_delay = '1h', pause = '1ms' }}\n[{table}]\nfrom = '{from}'\nto = '{to}'\n\
         key.file = '{from}.key'\ncertificate = '{from}.crt'\npartner_certificates = ['{to}.crt']\n{settings}"
    );
    let config = toml::from_str(&text).unwrap();
    Arc::new(Partner::new(Target::new(to).unwrap(), config, directory, Arc::new(SystemClock)).unwrap())
}

/// A request that waits for its answer.
pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    stream: BufReader<TcpStream>,
}

impl Request {
    pub(crate) async fn accept(socket: &TcpListener) -> Self {
        let (stream, _) = tokio::time::timeout(PATIENCE, socket.accept())
            .await
            .unwrap()
            .unwrap();
        let request = Self::read(stream).await;
        assert_eq!(request.method, "POST");
        request
    }

    pub(crate) async fn read(stream: TcpStream) -> Self {
        let (mut lines, mut headers) = (BufReader::new(stream).lines(), HeaderMap::new());
        let start = lines.next_line().await.unwrap().unwrap();
        let method = start.strip_suffix(" / HTTP/1.1").unwrap().to_owned();
        while let Some((name, value)) = lines.next_line().await.unwrap().unwrap().split_once(": ") {
            headers.insert(HeaderName::try_from(name).unwrap(), value.parse().unwrap());
        }
        let length = match method.as_str() {
            "HEAD" => 0,
            _ => headers["content-length"].to_str().unwrap().parse().unwrap(),
        };
        let mut body = vec![0; length];
        let mut stream = lines.into_inner();
        stream.read_exact(&mut body).await.unwrap();
        Self {
            method,
            headers,
            body: body.into(),
            stream,
        }
    }

    pub(crate) async fn answer(&mut self, response: &Response<Bytes>) {
        let mut head = format!(
            "HTTP/1.1 {}\r\nconnection: close\r\ncontent-length: {}\r\n",
            response.status(),
            response.body().len()
        );
        for (name, value) in response.headers() {
            head += &format!("{name}: {}\r\n", value.to_str().unwrap());
        }
        self.stream
            .write_all(&[head.as_bytes(), b"\r\n", response.body()].concat())
            .await
            .unwrap();
    }
}

/// Copies with a few bytes changed, inserted, removed or cut off. The seed is fixed.
pub(crate) fn damaged(original: &[u8], count: usize) -> Vec<Vec<u8>> {
    let edits = prop::collection::vec((0..6, any::<Index>(), any::<u8>()), 1..4);
    let mut runner = TestRunner::deterministic();
    let copy = |_| {
        let mut bytes = original.to_vec();
        for (kind, index, byte) in edits.new_tree(&mut runner).unwrap().current() {
            let at = index.index(bytes.len());
            match kind {
                0 => bytes.truncate(at + 1),
                1 => bytes.insert(at, byte),
                2 if at > 0 => drop(bytes.remove(at)),
                _ => bytes[at] = byte,
            }
        }
        bytes
    };
    (0..count).map(copy).collect()
}
