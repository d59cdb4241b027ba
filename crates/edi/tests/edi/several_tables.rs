//! A partner with several tables, as for invoices and despatch advices, numbers the documents of each.

use std::path::Path;
use std::sync::Arc;

use storybus_edi::receiver::Receiver;
use storybus_edi::{EdiTransport, Partner};
use storybus_sender::outbox::State;
use storybus_sender::ports::{SystemClock, SystemRandom};
use storybus_sender::{Key, Relay, Target};
use tokio::net::TcpListener;

use crate::simulation::write_keys;
use crate::support::{Database, Request, edifact, on_both};

/// A table, with the name that its certificates have as the third of `parties`. An empty action means AS2.
fn table(
    directory: &Path,
    url: &str,
    name: &str,
    [from, to, signer]: [&str; 3],
    action: &str,
) -> Arc<Partner> {
    let protocol = match action {
        "" => "[as2]".to_owned(),
        action => format!("[as4]\nservice = 'urn:billing'\naction = '{action}'"),
    };
    let text = format!(
        "url = '{url}'\ndedupes = false\n[edi]\n{protocol}\nfrom = '{from}'\nto = '{to}'\nkey.file = '{from}.key'\n\
         certificate = '{from}.crt'\npartner_certificates = ['{signer}.crt']"
    );
    let (target, config) = (Target::new(name).unwrap(), toml::from_str(&text).unwrap());
    Arc::new(Partner::new(target, config, directory, Arc::new(SystemClock)).unwrap())
}

/// Sends an interchange whose answer is lost, so that it is parked.
async fn send_in_doubt(
    database: &Database,
    socket: &TcpListener,
    partner: &Arc<Partner>,
    key: &str,
    text: String,
) -> Request {
    let message = partner.message(Key::new(key).ok(), text.into()).unwrap();
    let id = database.outbox.enqueue(&message).await.unwrap().id();
    let transport = EdiTransport::new(partner.clone(), database.store.clone());
    let relay = Relay::new(
        database.outbox.clone(),
        Arc::new(SystemClock),
        Arc::new(SystemRandom),
    )
    .transport(partner.target().clone(), Arc::new(transport));
    let ids = [id];
    let (sent, request) = tokio::join!(relay.send(&ids, std::future::pending()), async {
        let mut request = Request::accept(socket).await;
        request
            .answer(
                &http::Response::builder()
                    .status(500)
                    .body(bytes::Bytes::new())
                    .unwrap(),
            )
            .await;
        request
    });
    sent.unwrap();
    request
}

on_both!(
    an_acknowledgment_is_looked_up_in_all_tables_of_its_signer,
    |database| {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (url, directory) = (
            format!("http://{}/", socket.local_addr().unwrap()),
            database.directory.path(),
        );
        write_keys(directory);
        let ours = [
            ("a-despatch", ["hub", "acme", "acme"], "despatch"),
            ("invoices", ["hub", "acme", "acme"], "invoice"),
            ("as2", ["hub", "acme", "acme"], ""),
            // Its name is a part of another one's.
            ("invoice", ["hub", "acme", "acme2"], "test"),
            ("other-party", ["hub", "subsidiary", "acme"], "invoice"),
        ]
        .map(|(name, parties, action)| table(directory, &url, name, parties, action));
        let receiver = Receiver::new(&ours).unwrap();
        let theirs = Database::new(None).await;
        // The tables that send a control number, the action of its CONTRL, and the table whose message that settles.
        let cases: [(&[usize], &str, Option<usize>); 9] = [
            (&[1], "answer", Some(1)),
            (&[1], "despatch", Some(1)),
            (&[2], "answer", Some(2)),
            (&[1], "", Some(1)),
            (&[0, 1], "answer", None),
            (&[2, 1], "", None),
            (&[3], "answer", None),
            (&[4], "answer", None),
            (&[1, 3, 4], "answer", Some(1)),
        ];
        for (control, (senders, action, settled)) in (1..).zip(cases) {
            let key = control.to_string();
            for sender in senders {
                let text = edifact(("hub", "acme"), control, "INVOIC", &format!("BGM+380+{control}"));
                send_in_doubt(&database, &socket, &ours[*sender], &key, text).await;
            }
            let contrl = edifact(
                ("acme", "hub"),
                control,
                "CONTRL",
                &format!("UCI+{control}+hub+acme+7"),
            );
            let hub = table(
                directory,
                &url,
                &format!("hub{control}"),
                ["acme", "hub", "hub"],
                action,
            );
            let request = send_in_doubt(&theirs, &socket, &hub, &key, contrl).await;
            let message = receiver.open(&request.headers, request.body).await.unwrap();
            let results = database.store.acknowledge_incoming(&message).await.unwrap();
            for sender in senders {
                let entry = database
                    .outbox
                    .show(ours[*sender].target(), &Key::new(&*key).unwrap())
                    .await
                    .unwrap();
                let expected = if settled == Some(*sender) {
                    State::Delivered
                } else {
                    State::Parked
                };
                assert_eq!(entry.state, expected, "{control}: {results:?}");
            }
            if let ([one, _], Err(error)) = (senders, &results[0]) {
                let (text, name) = (error.to_string(), ours[*one].target().as_str());
                assert!(
                    text.contains(name) && text.contains("invoices") && text.contains("neither is settled"),
                    "{text}"
                );
                // As the error advises.
                let chosen = database
                    .store
                    .acknowledge(Some(ours[*one].target()), &message.payload)
                    .await;
                assert_eq!(chosen.unwrap()[0].as_ref().unwrap().state, Some(State::Delivered));
            }
        }
    }
);
