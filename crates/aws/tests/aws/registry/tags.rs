//! Tests that the stack's tags, alarm topic and KMS key are applied to the topics, queues and
//! alarms that the bus creates.

use aws_sdk_cloudwatch::types::{ComparisonOperator, Statistic};
use aws_sdk_dynamodb::types::AttributeValue;
use aws_sdk_secretsmanager::types::Tag;
use aws_sdk_sqs::types::QueueAttributeName;
use storybus_aws::{Aws, Config};
use storybus_core::ports::StoreError;

use super::{World, engine};

/// Formats tags as a sorted list of `key=value`.
fn listed<'a>(tags: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let mut tags: Vec<String> = tags.map(|(key, value)| format!("{key}={value}")).collect();
    tags.sort();
    tags.join(" ")
}

impl World {
    pub(super) async fn follow_stack(&self) -> Result<bool, StoreError> {
        self.aws.follow_stack(&self.connections(&self.aws)).await
    }

    /// The alarm actions of each of the consumer's two alarms.
    async fn alarm_actions(&self) -> Vec<String> {
        let alarms = aws_sdk_cloudwatch::Client::new(&engine::shared()).describe_alarms();
        let alarms = alarms.alarm_name_prefix(format!("{}-c", self.aws.config().prefix));
        let alarms = alarms.send().await.unwrap();
        alarms
            .metric_alarms()
            .iter()
            .map(|alarm| alarm.alarm_actions().concat())
            .collect()
    }

    /// The KMS keys of the topic and both queues.
    async fn keys(&self, n: &str) -> Vec<String> {
        let (config, id) = (self.aws.config(), self.consumer(n).id);
        let topic = aws_sdk_sns::Client::new(&engine::shared()).get_topic_attributes();
        let topic = topic
            .topic_arn(config.topic_arn(&self.workspace(n).id))
            .send()
            .await
            .unwrap();
        let mut keys = vec![topic.attributes.unwrap().remove("KmsMasterKeyId")];
        for name in [config.queue_name(&id), config.undelivered_name(&id)] {
            let queue = aws_sdk_sqs::Client::new(&engine::shared()).get_queue_attributes();
            let queue = queue
                .queue_url(config.queue_url(&name))
                .attribute_names(QueueAttributeName::All);
            let mut attributes = queue.send().await.unwrap().attributes.unwrap();
            keys.push(attributes.remove(&QueueAttributeName::KmsMasterKeyId));
        }
        keys.into_iter().map(Option::unwrap_or_default).collect()
    }

    /// Puts these tags on the signing key secret, as CloudFormation does when the stack gets them.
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

    /// The tags of a consumer's two queues and two alarms.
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
    assert!(world.follow_stack().await.unwrap());
    world.make_workspace(&world.aws, "1").await.unwrap();
    world.make_consumer(&world.aws, "1").await.unwrap();
    assert_eq!(
        world.topic_tags("1").await,
        "desk=news project=trial storybus:workspace=w1"
    );
    let first = "desk=news project=trial storybus:consumer=c1 storybus:workspace=w1";
    assert_eq!(world.consumer_tags("1").await, [first; 4]);

    world.tag_stack(&[("desk", "sport"), ("owner", "ada")]).await;
    assert!(world.follow_stack().await.unwrap());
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
    assert!(!world.follow_stack().await.unwrap());
    assert_eq!(world.topic_tags("200").await, "storybus:workspace=w200");
    world.tag_stack(&[("second", "2")]).await;
    assert!(!world.follow_stack().await.unwrap());
    assert!(world.follow_stack().await.unwrap());
    for n in ["100", "200"] {
        assert_eq!(
            world.topic_tags(n).await,
            format!("second=2 storybus:workspace=w{n}")
        );
    }
}

#[tokio::test]
async fn alarms_follow_a_changed_topic() {
    let mut world = World::new().await;
    world.make_workspace(&world.aws, "1").await.unwrap();
    world.make_consumer(&world.aws, "1").await.unwrap();
    assert!(world.follow_stack().await.unwrap());
    for topic in [
        "arn:aws:sns:us-east-1:000000000000:first",
        "arn:aws:sns:us-east-1:000000000000:second",
        "",
    ] {
        let config = Config {
            alarm_topic: Some(topic.to_owned()).filter(|topic| !topic.is_empty()),
            ..world.aws.config().clone()
        };
        world.aws = Aws::for_slow_calls(&engine::shared(), config);
        assert!(world.follow_stack().await.unwrap());
        assert_eq!(world.alarm_actions().await, [topic; 2]);
    }
}

#[tokio::test]
async fn an_upgrade_from_0_5_shortens_the_alarm_of_the_oldest_message() {
    let world = World::new().await;
    world.make_workspace(&world.aws, "1").await.unwrap();
    world.make_consumer(&world.aws, "1").await.unwrap();
    assert!(world.follow_stack().await.unwrap());

    let config = world.aws.config();
    let name = format!("{}-{}-oldest-message", config.prefix, world.consumer("1").id);
    let cloudwatch = aws_sdk_cloudwatch::Client::new(&engine::shared());
    let former = (cloudwatch.put_metric_alarm().alarm_name(&name))
        .namespace("AWS/SQS")
        .metric_name("ApproximateAgeOfOldestMessage")
        .statistic(Statistic::Maximum)
        .comparison_operator(ComparisonOperator::GreaterThanThreshold)
        .period(300)
        .evaluation_periods(1)
        .threshold(3600.0);
    former.send().await.unwrap();
    let dynamodb = aws_sdk_dynamodb::Client::new(&engine::shared());
    let items = dynamodb
        .scan()
        .table_name(&config.table)
        .send()
        .await
        .unwrap()
        .items;
    let key = AttributeValue::S("TAGS".to_owned());
    let mut progress = items.unwrap().into_iter().find(|item| item["pk"] == key).unwrap();
    let of_0_5 = r#"{"tags":{},"former":[],"after":null,"done":true,"escapes_filters":true}"#;
    progress.insert("doc".to_owned(), AttributeValue::S(of_0_5.to_owned()));
    let put = dynamodb
        .put_item()
        .table_name(&config.table)
        .set_item(Some(progress));
    put.send().await.unwrap();

    assert!(world.follow_stack().await.unwrap());
    let found = cloudwatch
        .describe_alarms()
        .alarm_names(name)
        .send()
        .await
        .unwrap();
    let alarm = &found.metric_alarms()[0];
    assert_eq!(
        (alarm.threshold(), alarm.evaluation_periods()),
        (Some(300.0), Some(2))
    );
}

#[tokio::test]
async fn topics_and_queues_get_the_key_and_follow_it() {
    let mut world = World::new().await;
    world.make_workspace(&world.aws, "1").await.unwrap();
    world.make_consumer(&world.aws, "1").await.unwrap();
    let key = "arn:aws:kms:us-east-1:000000000000:key/1";
    world.aws = world.aws.with_kms_key(Some(key.to_owned()));
    world.make_workspace(&world.aws, "2").await.unwrap();
    world.make_consumer(&world.aws, "2").await.unwrap();
    assert_eq!(world.keys("2").await, [key; 3]);
    assert_eq!(world.keys("1").await, [""; 3]);
    assert!(world.follow_stack().await.unwrap());
    assert_eq!(world.keys("1").await, [key; 3]);

    world.aws = world.aws.with_kms_key(None);
    assert!(world.follow_stack().await.unwrap());
    assert_eq!(world.keys("2").await, [""; 3]);
}
