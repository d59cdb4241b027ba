//! Plans for a bus with the limits that AWS has.

use async_trait::async_trait;
use storybus_protocol::admin::{ClientSecret, Limits};

use super::{Created, Definitions, Entry, Existing, Failed, Kind, Registry, plan};

/// An empty bus that takes no write.
struct Limited;

#[async_trait]
impl Registry for Limited {
    type Error = ();

    fn caller(&self) -> Option<String> {
        None
    }

    async fn limits(&mut self) -> Result<Limits, ()> {
        let mut limits = Limits::default();
        (limits.max_tenants, limits.max_consumers) = (Some(2), Some(1));
        limits.role_arn_prefix = Some("arn:aws:iam::111122223333:role/".to_owned());
        Ok(limits)
    }

    async fn list(&mut self, _: Kind, _: Option<&str>) -> Result<Vec<Existing>, ()> {
        Ok(Vec::new())
    }

    async fn can_log_in(&mut self, _: &Existing) -> Result<bool, ()> {
        Err(())
    }

    async fn create(&mut self, _: Option<&str>, _: &Entry) -> Result<Created, ()> {
        Err(())
    }

    async fn update(&mut self, _: &Existing) -> Result<(), ()> {
        Err(())
    }

    async fn has_secret(&mut self, _: &Existing, _: &ClientSecret) -> Result<bool, ()> {
        Err(())
    }

    async fn set_secret(&mut self, _: &Existing, _: &ClientSecret) -> Result<(), ()> {
        Err(())
    }
}

#[tokio::test]
async fn a_plan_keeps_to_the_limits_of_the_bus() {
    let foreign = "'arn:aws:iam::444455556666:role/r'";
    for (file, fault) in [
        ("workspaces = [{name = 'a', consumers = [{name = 'c'}]}, {name = 'b', consumers = [{name = 'c'}]}]".to_owned(), None),
        ("workspaces = [{name = 'a'}, {name = 'b'}, {name = 'c'}]".to_owned(), Some("at most 2 workspaces")),
        ("workspaces = [{name = 'a', consumers = [{name = 'c'}, {name = 'd'}]}]".to_owned(), Some("at most 1 consumers")),
        (format!("workspaces = [{{name = 'a', consumers = [{{name = 'c', reader_role_arn = {foreign}}}]}}]"), Some("account of the bus")),
        (format!("operators = [{{name = 'o', role_arn = {foreign}}}]"), Some("account of the bus")),
    ] {
        let definitions = Definitions::parse(&file).unwrap();
        match (plan(&definitions, &mut Limited).await, fault) {
            (Ok(_), None) => {}
            (Err(Failed::Conflicts(faults)), Some(fault)) => assert!(faults.to_string().contains(fault), "{faults}"),
            (result, _) => panic!("{file}: {:?}", result.err()),
        }
    }
}
