//! Several tasks in one transaction, whose statements travel together.
//!
//! Each round waits until every [`Member`] has asked for a statement or has ended, and then sends those statements in
//! the members' order. So a hundred tasks need as many round trips as the longest of them.
//!
//! The statements of different members interleave. So no member may decide by reading what another one writes, and
//! none can have a savepoint.

use tokio::sync::{mpsc, oneshot};

use super::{Arg, Conn, Kind, Reply, Sql, Statement};

/// A parameter that outlives its caller's statement.
enum Value {
    Int(Option<i64>),
    Text(Option<String>),
    Bytes(Vec<u8>),
}

impl Value {
    fn new(arg: &Arg<'_>) -> Self {
        match *arg {
            Arg::Int(number) => Self::Int(Some(number)),
            Arg::IntOrNull(number) => Self::Int(number),
            Arg::Text(text) => Self::Text(Some(text.to_owned())),
            Arg::TextOrNull(text) => Self::Text(text.map(str::to_owned)),
            Arg::Bytes(bytes) => Self::Bytes(bytes.to_vec()),
        }
    }

    fn as_arg(&self) -> Arg<'_> {
        match self {
            Self::Int(number) => Arg::IntOrNull(*number),
            Self::Text(text) => Arg::TextOrNull(text.as_deref()),
            Self::Bytes(bytes) => Arg::Bytes(bytes),
        }
    }
}

struct Call {
    statements: Vec<(Sql, Vec<Value>)>,
    replies: oneshot::Sender<Result<Vec<Reply>, sqlx::Error>>,
}

/// One task's share of a transaction. The others wait until it asks for a statement or is dropped.
#[derive(Debug)]
pub struct Member {
    calls: mpsc::UnboundedSender<Call>,
    pub(super) is_postgres: bool,
}

impl Member {
    /// For its statements.
    #[must_use]
    pub fn conn(&self) -> Conn<'_> {
        Conn::new(true, Kind::Shared(self))
    }

    pub(super) async fn call(&self, statements: &[Statement<'_>]) -> Result<Vec<Reply>, sqlx::Error> {
        let aborted = || sqlx::Error::Io(std::io::Error::other("the transaction was aborted"));
        let owned = |(sql, args): &Statement<'_>| ((*sql).clone(), args.iter().map(Value::new).collect());
        let statements = statements.iter().map(owned).collect();
        let (replies, replied) = oneshot::channel();
        self.calls
            .send(Call { statements, replies })
            .map_err(|_| aborted())?;
        replied.await.map_err(|_| aborted())?
    }
}

/// Sends the statements of members.
#[derive(Debug)]
pub struct Rounds(Vec<(usize, mpsc::UnboundedReceiver<Call>)>);

impl Conn<'_> {
    /// So many members of the open transaction, and what sends their statements.
    #[must_use]
    pub fn share(&self, count: usize) -> (Vec<Member>, Rounds) {
        let is_postgres = self.is_postgres();
        let pair = |index| {
            let (calls, called) = mpsc::unbounded_channel();
            (Member { calls, is_postgres }, (index, called))
        };
        let (members, calls) = (0..count).map(pair).unzip();
        (members, Rounds(calls))
    }
}

impl Rounds {
    /// Runs until all members are dropped, or a statement fails. The error is the index of that statement's member,
    /// which has got the database's error. The caller must then roll back.
    pub async fn serve(mut self, conn: &mut Conn<'_>) -> Result<(), usize> {
        while !self.0.is_empty() {
            let mut calls = Vec::with_capacity(self.0.len());
            for (index, mut called) in std::mem::take(&mut self.0) {
                if let Some(call) = called.recv().await {
                    calls.push((index, call));
                    self.0.push((index, called));
                }
            }
            let mut replies = Vec::new();
            let mut failure = send(conn, &calls, &mut replies).await.err();
            let mut replies = replies.into_iter();
            for (index, call) in calls {
                let own = Vec::from_iter(replies.by_ref().take(call.statements.len()));
                // A member that has gone needs no answer.
                if let Some(error) = failure.take_if(|_| own.len() < call.statements.len()) {
                    let _ = call.replies.send(Err(error));
                    return Err(index);
                }
                let _ = call.replies.send(Ok(own));
            }
            if failure.is_some() {
                return Err(0);
            }
        }
        Ok(())
    }

    /// Serves these tasks, of which each owns a member, in the members' order. An error comes with its task's index.
    pub async fn run<T, E: From<sqlx::Error>>(
        self,
        conn: &mut Conn<'_>,
        tasks: Vec<impl Future<Output = Result<T, E>>>,
    ) -> Result<Vec<T>, (usize, E)> {
        let (served, mut results) = tokio::join!(self.serve(conn), futures::future::join_all(tasks));
        if let Err(index) = served {
            let lost = || sqlx::Error::Io(std::io::ErrorKind::ConnectionAborted.into()).into();
            return Err((index, results.swap_remove(index).err().unwrap_or_else(lost)));
        }
        let indexed = results.into_iter().enumerate();
        indexed
            .map(|(index, result)| result.map_err(|error| (index, error)))
            .collect()
    }
}

async fn send(
    conn: &mut Conn<'_>,
    calls: &[(usize, Call)],
    replies: &mut Vec<Reply>,
) -> Result<(), sqlx::Error> {
    let mut parts = Vec::new();
    for (sql, values) in calls.iter().flat_map(|(_, call)| &call.statements) {
        parts.push((sql, Vec::from_iter(values.iter().map(Value::as_arg))));
    }
    let statements = Vec::from_iter(parts.iter().map(|(sql, args)| (*sql, &args[..])));
    conn.send(&statements, replies).await
}
