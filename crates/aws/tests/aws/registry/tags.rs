//! The tags of the stack reach the topics, queues and alarms that the bus creates.

use aws_sdk_secretsmanager::types::Tag;

use super::{World, engine};

/// `key=value`, in the order of the keys.
fn listed<'a>(tags: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let mut tags: Vec<String> = tags.map(|(key, value)| format!("{key}={value}")).collect();
    tags.sort();
    tags.join(" ")
}

impl World {
    /// Does to the secret what CloudFormation does when a stack gets these tags.
    async fn tag_stack(&self, tags: &[(&str, &str)]) {
        let secrets = aws_sdk_secretsmanager::Client::new(&engine::shared());
        let name = &self.aws.config().signing_keys;
        let delete = secrets.delete_secret().secret_id(name);
        drop(delete.force_delete_without_recovery(true).send().await);
        let tags = tags
            .iter()
            .chain(&[("aws:cloudformation:logical-id", "SigningKeys")]);
        let tags = tags.map(|&(key, value)| Tag::builder().key(key).value(value).build());
        secrets
            .create_secret()
            .name(name)
            .set_tags(Some(tags.collect()))
            .send()
            .await
            .unwrap();
    }

    async fn topic_tags(&self, n: &str) -> String {
        let arn = self.aws.config().topic_arn(&self.workspace(n).id);
        let list = aws_sdk_sns::Client::new(&engine::shared()).list_tags_for_resource();
        let list = list.resource_arn(arn).send().await.unwrap();
        listed(list.tags().iter().map(|tag| (tag.key(), tag.value())))
    }

    /// Of both queues and both alarms.
    async fn consumer_tags(&self, n: &str) -> Vec<String> {
        let (config, id, mut all) = (self.aws.config(), self.consumer(n).id, Vec::new());
        for name in [config.queue_name(&id), config.undelivered_name(&id)] {
            let list = aws_sdk_sqs::Client::new(&engine::shared()).list_queue_tags();
            let list = list.queue_url(config.queue_url(&name)).send().await.unwrap();
            all.push(listed(
                list.tags.iter().flatten().map(|(key, value)| (&**key, &**value)),
            ));
        }
        let cloudwatch = aws_sdk_cloudwatch::Client::new(&engine::shared());
        let alarms = cloudwatch
            .describe_alarms()
            .alarm_name_prefix(format!("{}-{id}-", config.prefix));
        for alarm in alarms.send().await.unwrap().metric_alarms() {
            let list = cloudwatch
                .list_tags_for_resource()
                .resource_arn(alarm.alarm_arn().unwrap());
            let list = list.send().await.unwrap();
            all.push(listed(
                list.tags()
                    .iter()
                    .map(|tag| (tag.key().unwrap(), tag.value().unwrap())),
            ));
        }
        all
    }
}

#[tokio::test]
async fn resources_have_the_tags_of_the_stack_and_follow_them() {
    let world = World::new().await;
    world.tag_stack(&[("desk", "news"), ("project", "trial")]).await;
    assert!(world.aws.retag().await.unwrap());
    world.make_workspace(&world.aws, "1").await.unwrap();
    world.make_consumer(&world.aws, "1").await.unwrap();
    assert_eq!(
        world.topic_tags("1").await,
        "desk=news project=trial storybus:workspace=w1"
    );
    let first = "desk=news project=trial storybus:consumer=c1 storybus:workspace=w1";
    assert_eq!(world.consumer_tags("1").await, [first; 4]);

    world.tag_stack(&[("desk", "sport"), ("owner", "ada")]).await;
    assert!(world.limited().aws.retag().await.unwrap());
    assert_eq!(
        world.topic_tags("1").await,
        "desk=sport owner=ada storybus:workspace=w1"
    );
    let second = "desk=sport owner=ada storybus:consumer=c1 storybus:workspace=w1";
    assert_eq!(world.consumer_tags("1").await, [second; 4]);
}

#[tokio::test]
async fn a_large_bus_takes_several_sweeps_and_starts_again_at_a_change() {
    let world = World::new().await;
    for n in 100..=200 {
        world.make_workspace(&world.aws, &n.to_string()).await.unwrap();
    }
    world.tag_stack(&[("first", "1")]).await;
    assert!(!world.aws.retag().await.unwrap());
    assert_eq!(world.topic_tags("200").await, "storybus:workspace=w200");
    world.tag_stack(&[("second", "2")]).await;
    assert!(!world.aws.retag().await.unwrap());
    assert!(world.aws.retag().await.unwrap());
    for n in ["100", "200"] {
        assert_eq!(
            world.topic_tags(n).await,
            format!("second=2 storybus:workspace=w{n}")
        );
    }
}
