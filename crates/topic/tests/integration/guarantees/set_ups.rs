//! Changing a topic and its channels in one step.

use nsquorum_dice::Dice;
use nsquorum_topic::{ChannelSetUp, Decision, Event, NewMessage, Refusal, Seq, SetUp, Setting};

use super::topic::{Topic, batch, create, message};

/// Words of the form `NAME=VALUE`.
fn changes(settings: &str) -> Vec<Setting> {
    let pairs = settings.split(' ').filter_map(|word| word.split_once('='));
    pairs
        .map(|(name, value)| Setting::parse(name, value).unwrap())
        .collect()
}

fn set_up(settings: &str, channels: &[(&str, &str)]) -> SetUp {
    let channel = |(name, settings): &(&str, &str)| ChannelSetUp {
        name: name.parse().unwrap(),
        changes: changes(settings),
    };
    SetUp {
        changes: changes(settings),
        channels: channels.iter().map(channel).collect(),
        force: false,
    }
}

fn two_channels() -> Event {
    Event::SetUp(set_up(
        "max_attempts=3",
        &[("archive", "max_attempts=off"), ("billing", "")],
    ))
}

#[test]
fn every_new_channel_gets_the_messages_that_were_held_back_also_deferred_ones() {
    let mut topic = Topic::of_level_13();
    let mut builder = batch(&[], 1);
    builder.push_message(&NewMessage {
        defer_ms: 5000,
        ..message()
    });
    topic.apply(builder);
    assert_eq!(topic.decide(two_channels()), Ok(Decision::Configured));
    assert_eq!(topic.names(), ["archive", "billing", "billing.dead"]);
    assert_eq!(
        [topic.unfinished("archive"), topic.unfinished("billing")],
        [[1, 2], [1, 2]]
    );
    assert!(topic.state.queue.deferrals.due_of(Seq::new(2)).is_some());
}

#[test]
fn the_new_channels_of_a_paused_topic_get_its_messages_when_it_goes_on() {
    let mut topic = Topic::of_level_13();
    topic.events(&[Event::PauseTopic]);
    topic.publish(2);
    topic.decide(two_channels()).unwrap();
    assert!(topic.unfinished("billing").is_empty());
    topic.events(&[Event::UnpauseTopic]);
    assert_eq!(
        [topic.unfinished("archive"), topic.unfinished("billing")],
        [[1, 2], [1, 2]]
    );
}

#[test]
fn only_the_final_settings_have_to_keep_a_dead_letter() {
    let mut topic = Topic::of_level_13();
    topic.decide(two_channels()).unwrap();
    topic.publish(1);
    topic.fail("billing", 1, 3);
    let removed = set_up("max_attempts= keep=1h", &[("mailing", "")]);
    let has_dead_letters = Refusal::HasDeadLetters("billing".parse().unwrap());
    assert_eq!(topic.decide(Event::SetUp(removed)), Err(has_dead_letters));
    let moved = set_up("max_attempts=", &[("billing", "max_attempts=3")]);
    assert_eq!(topic.decide(Event::SetUp(moved)), Ok(Decision::Configured));
    assert_eq!(topic.unfinished("billing.dead"), [1]);
}

#[test]
fn a_rehearsal_names_every_part_that_is_refused() {
    let mut topic = Topic::of_level_13();
    let wanted = set_up(
        "max_attempts=3",
        &[("a.dead", ""), ("good", ""), ("tail#ephemeral", "")],
    );
    let refused = topic.state.rehearse(&wanted).unwrap_err();
    let names = refused.iter().map(|part| part.channel.as_ref().unwrap().as_str());
    assert_eq!(names.collect::<Vec<_>>(), ["a.dead", "tail#ephemeral"]);
    assert!(topic.names().is_empty());
}

const NAMES: [&str; 4] = ["a", "a.dead", "b", "c"];

fn random_set_up(dice: &mut Dice) -> SetUp {
    let of_channel = ["", "max_attempts=1", "max_attempts=off", "max_attempts=", "order=on"];
    let of_topic = [
        "",
        "max_attempts=1",
        "max_attempts=",
        "order_key=body",
        "order_key=given",
        "dedup_key=body",
    ];
    let mut channels = Vec::new();
    for name in NAMES {
        if dice.below(3) == 0 {
            channels.push((name, of_channel[dice.below(5) as usize]));
        }
    }
    set_up(of_topic[dice.below(6) as usize], &channels)
}

/// [`Topic::decide`] checks that a refused one changes nothing.
fn check_set_up(topic: &mut Topic, wanted: &SetUp, seed: u64) -> bool {
    let before = topic.state.clone();
    let event = Event::SetUp(wanted.clone());
    let foretold = before.impact_of(&event, before.time()).err();
    assert_eq!(topic.decide(event).err(), foretold, "seed {seed}: {wanted:?}");
    if foretold.is_some() {
        return false;
    }
    let held: Vec<u64> = (before.readable_end().get()..before.next_seq().get()).collect();
    for channel in &wanted.channels {
        let name = channel.name.as_str();
        if before.channel_by_name(&channel.name).is_none() {
            assert_eq!(topic.unfinished(name), held, "seed {seed}: {name}");
        }
        let shown = topic.channel(name).rules().shown();
        let mut set = channel.changes.iter().filter(|change| change.value().is_some());
        assert!(set.all(|change| shown.contains(change)), "seed {seed}: {name}");
    }
    true
}

#[test]
fn random_set_ups_are_whole_or_not_at_all_and_as_their_dry_runs_say() {
    let mut accepted_count = 0;
    let mut refused_count = 0;
    for seed in 0..300 {
        let mut dice = Dice::new(seed);
        let mut topic = Topic::of_level_13();
        // A refused set-up counts as the topic's first one, too.
        topic.decide(Event::SetUp(SetUp::default())).unwrap();
        for _ in 0..12 {
            let name = NAMES[dice.below(4) as usize];
            let exists = topic.names().contains(&name);
            match dice.below(6) {
                0 | 1 => topic.publish(1),
                2 if !exists && dice.below(3) == 0 => drop(topic.events(&[create(name)])),
                2 | 3 if exists && name != "a.dead" && !topic.unfinished(name).is_empty() => {
                    let oldest = topic.unfinished(name)[0];
                    topic.fail(name, oldest, 1);
                }
                _ if check_set_up(&mut topic, &random_set_up(&mut dice), seed) => accepted_count += 1,
                _ => refused_count += 1,
            }
        }
    }
    assert!(
        accepted_count > 300 && refused_count > 300,
        "{accepted_count}, {refused_count}"
    );
}
