//! Draws publishes, changes of filters, delays of SNS, a lagging archiver and purges together, and
//! compares what each consumer gets with what its filter matched.

use std::collections::BTreeSet;

use futures::{StreamExt as _, stream};
use storybus_testkit::SeededRandom;
use storybus_testkit::simulation::by_length;

use super::Newsroom;

const DESKS: [&str; 3] = ["sport", "legal", "world"];
const STORIES: usize = 3;
const STEPS: usize = 40;

struct Published {
    number: u64,
    story: usize,
    desk: &'static str,
    /// `None` for an event.
    story_type: Option<&'static str>,
}

impl Published {
    fn is_kill(&self) -> bool {
        self.story_type == Some("KILLED")
    }
}

#[derive(Default)]
struct Consumer {
    id: &'static str,
    reads_sqs: bool,
    desks: Vec<&'static str>,
    /// The messages that its filter matched when they were published.
    matched: BTreeSet<u64>,
    got: Vec<u64>,
    /// The first message after its purge, if its queue was purged.
    purged_before: Option<u64>,
}

struct Run {
    newsroom: Newsroom,
    random: SeededRandom,
    /// The desk and the type of each story.
    stories: [(&'static str, &'static str); STORIES],
    published: Vec<Published>,
    consumers: Vec<Consumer>,
    /// What happened, for the message of a failure.
    log: Vec<String>,
}

impl Run {
    fn below(&self, bound: usize) -> usize {
        usize::try_from(self.random.next_u64() % bound as u64).unwrap()
    }

    fn draw_desks(&self) -> Vec<&'static str> {
        let bits = 1 + self.below(7);
        let chosen = DESKS.into_iter().enumerate().filter(|(n, _)| bits >> n & 1 == 1);
        chosen.map(|(_, desk)| desk).collect()
    }

    async fn add_consumer(&mut self, id: &'static str, reads_sqs: bool) {
        let desks = self.draw_desks();
        self.log.push(format!("add {id} {desks:?}"));
        match reads_sqs {
            true => self.newsroom.add_reader(id, &desks).await,
            false => self.newsroom.add_consumer(id, &desks).await,
        }
        self.consumers.push(Consumer {
            id,
            reads_sqs,
            desks,
            ..Consumer::default()
        });
    }

    async fn publish(&mut self, is_snapshot: bool) {
        let story = self.below(STORIES);
        let (mut desk, mut story_type) = self.stories[story];
        if self.below(4) == 0 {
            desk = DESKS[self.below(DESKS.len())];
        }
        let number = if is_snapshot {
            story_type = match (story_type, self.below(6)) {
                ("PLANNED", 0) => "KILLED",
                ("KILLED", 0..4) => "ARCHIVED",
                (same, _) => same,
            };
            self.stories[story] = (desk, story_type);
            self.newsroom.save(story as u64, desk, story_type).await
        } else {
            self.newsroom.note(story as u64, desk).await
        };
        let story_type = is_snapshot.then_some(story_type);
        self.log
            .push(format!("{number}: story {story} {desk} {story_type:?}"));
        for consumer in self.consumers.iter_mut().filter(|it| it.desks.contains(&desk)) {
            consumer.matched.insert(number);
        }
        self.published.push(Published {
            number,
            story,
            desk,
            story_type,
        });
    }

    async fn receive(&mut self, index: usize) {
        let consumer = &mut self.consumers[index];
        let got = match consumer.reads_sqs {
            true => self.newsroom.read(consumer.id).await,
            false => self.newsroom.pull(consumer.id).await,
        };
        self.log.push(format!("{} gets {got:?}", consumer.id));
        consumer.got.extend(got);
    }

    async fn purge(&mut self, index: usize) {
        // The archiver's copy of an earlier message would bring that back, like a late delivery by SNS.
        self.newsroom.archive_all(10).await;
        let consumer = &mut self.consumers[index];
        self.log.push(format!("purge {}", consumer.id));
        self.newsroom.purge(consumer.id).await;
        consumer.purged_before = Some(self.published.len() as u64 + 1);
        consumer.got.clear();
    }

    /// The jobs run, and SQS may go on deleting.
    async fn go_on_purging(&mut self) {
        self.newsroom.step_jobs().await;
        for consumer in self.consumers.iter().filter(|it| it.purged_before.is_some()) {
            if self.below(2) == 0 {
                let deleted = self.newsroom.read(consumer.id).await;
                self.log
                    .push(format!("the purge of {} deletes {deleted:?}", consumer.id));
            }
        }
    }

    async fn step(&mut self) {
        let index = self.below(self.consumers.len());
        match self.below(20) {
            0..8 => self.publish(true).await,
            8..10 => self.publish(false).await,
            10..12 => {
                let desks = self.draw_desks();
                self.log.push(format!("{} {desks:?}", self.consumers[index].id));
                self.newsroom.set_desks(self.consumers[index].id, &desks).await;
                self.consumers[index].desks = desks;
            }
            12..16 => {
                let changes = [0, 0, 1, 2][self.below(4)];
                self.log.push(format!("SNS is {changes} behind"));
                self.newsroom.delay_filters(changes).await;
            }
            16..19 => {
                let most = [1, 2, 10][self.below(3)];
                self.log.push(format!("archive {most}"));
                self.newsroom.archive(most).await;
            }
            _ => self.receive(index).await,
        }
    }

    async fn finish(&mut self) {
        self.newsroom.archive_all([1, 3, 10][self.below(3)]).await;
        self.go_on_purging().await;
        self.newsroom.outlast_purges().await;
        for index in 0..self.consumers.len() {
            self.receive(index).await;
        }
    }

    /// The rules that a consumer's messages break.
    fn faults(&self, consumer: &Consumer) -> Vec<String> {
        if let Some(first) = consumer.purged_before {
            return self.faults_after_purge(consumer, first);
        }
        let mut faults = Vec::new();
        let times = |number| consumer.got.iter().filter(|it| **it == number).count();
        for message in &self.published {
            let (number, is_matched) = (message.number, consumer.matched.contains(&message.number));
            if is_matched && message.story_type.is_none() && times(number) == 0 {
                faults.push(format!("misses the event {number}"));
            }
            if !is_matched && !consumer.reads_sqs && times(number) > 0 {
                faults.push(format!("gets the barred message {number}"));
            }
            // An archived snapshot comes again behind a kill that SNS had missed.
            if times(number) > 1 && message.story_type != Some("ARCHIVED") {
                faults.push(format!("gets {number} twice"));
            }
        }
        for story in 0..STORIES {
            faults.extend(self.faults_of_story(consumer, story));
        }
        faults.iter().map(|it| format!("{} {it}", consumer.id)).collect()
    }

    /// A replay applies the filter of its own time, and may repeat messages.
    fn faults_after_purge(&self, consumer: &Consumer, first: u64) -> Vec<String> {
        let is_wanted = |it: &&Published| it.number >= first && consumer.desks.contains(&it.desk);
        let purged = consumer.got.iter().filter(|number| **number < first);
        let mut faults = Vec::from_iter(purged.map(|number| format!("gets the purged message {number}")));
        for message in self.published.iter().filter(is_wanted) {
            if !consumer.got.contains(&message.number) {
                faults.push(format!("misses {}", message.number));
            }
        }
        for story in 0..STORIES {
            let snapshots = self
                .published
                .iter()
                .filter(|it| it.story == story && it.story_type.is_some());
            let wanted = Vec::from_iter(snapshots.filter(is_wanted).map(|it| it.number));
            let last = consumer.got.iter().rfind(|number| wanted.contains(number));
            if last != wanted.last() {
                faults.push(format!("ends with {last:?}, not with {:?}", wanted.last()));
            }
        }
        faults.iter().map(|it| format!("{} {it}", consumer.id)).collect()
    }

    fn faults_of_story(&self, consumer: &Consumer, story: usize) -> Vec<String> {
        let is_its = |it: &&Published| it.story == story && it.story_type.is_some();
        let is_matched = |it: &&Published| consumer.matched.contains(&it.number);
        let all = Vec::from_iter(self.published.iter().filter(is_its));
        let find = |number: &u64| all.iter().copied().find(|it| it.number == *number);
        let got = Vec::from_iter(consumer.got.iter().filter_map(find));
        let mut faults = Vec::new();
        for (at, snapshot) in got.iter().enumerate() {
            let is_overtaken = got[..at].iter().any(|earlier| {
                earlier.number > snapshot.number
                    && (is_matched(earlier) || earlier.is_kill())
                    && (earlier.is_kill() || !snapshot.is_kill())
                    && (is_matched(earlier) || snapshot.story_type == Some("PLANNED"))
            });
            if is_overtaken {
                faults.push(format!("gets {} behind a newer snapshot", snapshot.number));
            }
        }
        let Some(newest) = all.iter().copied().rfind(is_matched) else {
            return faults;
        };
        // SNS may give a reader the kill of a barred desk, and no live snapshot may follow that.
        let may_be_killed = consumer.reads_sqs && newest.story_type == Some("PLANNED");
        if may_be_killed && all.iter().any(|it| it.is_kill()) {
            return faults;
        }
        let last = got.iter().copied().rfind(is_matched).map(|it| it.number);
        if last != Some(newest.number) {
            faults.push(format!("ends with {last:?}, not with {}", newest.number));
        }
        if all.iter().any(|it| it.is_kill() && is_matched(it)) && !got.iter().any(|it| it.is_kill()) {
            faults.push(format!("misses the kill of story {story}"));
        }
        faults
    }
}

async fn run(seed: u64) -> Option<String> {
    let mut run = Run {
        newsroom: Newsroom::new().await,
        random: SeededRandom::new(seed),
        stories: DESKS.map(|desk| (desk, "PLANNED")),
        published: Vec::new(),
        consumers: Vec::new(),
        log: Vec::new(),
    };
    run.add_consumer("cpull", false).await;
    run.add_consumer("creader", true).await;
    // Half of the runs have no purge.
    let (purge_at, purged) = (run.below(2 * STEPS), run.below(2));
    for step in 0..STEPS {
        if step == purge_at {
            run.purge(purged).await;
        }
        if step == STEPS / 2 {
            run.add_consumer("clate", false).await;
        }
        run.step().await;
        if step > purge_at && run.below(4) == 0 {
            run.go_on_purging().await;
        }
    }
    run.finish().await;
    let faults = Vec::from_iter(run.consumers.iter().flat_map(|it| run.faults(it)));
    (!faults.is_empty()).then(|| format!("seed {seed}: {faults:?}\n{}", run.log.join("\n")))
}

#[tokio::test]
async fn each_consumer_gets_what_its_filter_matched() {
    let runs = stream::iter(0..by_length(12, 60, 1000)).map(|seed| Box::pin(run(seed)));
    let failures: Vec<_> = runs.buffered(4).filter_map(async |it| it).collect().await;
    assert!(
        failures.is_empty(),
        "{} runs failed, the first with {}",
        failures.len(),
        failures[0]
    );
}
