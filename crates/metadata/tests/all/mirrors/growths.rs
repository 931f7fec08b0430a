//! The growths that a mirror topic copies from its source.

use tidemill_types::growth::MAX_MARKS;

use super::*;

fn copy_growths(c: &mut Cluster, name: &str, growths: &[(u32, &[i64])]) -> Result<(), Rejection> {
    let topic = topic(c, name).id;
    let growths =
        growths.iter().map(|(to, marks)| (*to, marks.iter().copied().map(Offset).collect())).collect();
    step(c, MirrorStep::CopyGrowths { topic, growths })
}

fn marks(c: &Cluster, name: &str) -> Vec<(u32, Vec<i64>)> {
    let control = c.state.topic_control(topic(c, name).id);
    let all = control.into_iter().flat_map(|control| &control.growths.0);
    all.map(|growth| (growth.to, growth.marks.iter().flatten().map(|mark| mark.0).collect())).collect()
}

/// The topic `a` has grown from two to three partitions.
fn grown() -> Cluster {
    let mut c = mirrored();
    c.control(ControlAction::RaiseFeatureLevel { level: 19 });
    let refusal = copy_growths(&mut c, "a", &[(3, &[5, 7])]);
    assert_eq!(refusal, Err(Rejection::FeatureLevel { needed: 20, level: 19 }));
    c.control(ControlAction::RaiseFeatureLevel { level: 20 });
    copy_growths(&mut c, "a", &[(3, &[5, 7])]).unwrap();
    c
}

#[test]
fn growths_are_copied_once_with_their_partitions() {
    let mut c = grown();
    copy_growths(&mut c, "a", &[(3, &[1, 1]), (4, &[9, 8, 2]), (6, &[1, 1])]).unwrap();
    let too_many = vec![1; MAX_MARKS + 1];
    for bad in [(7, &[][..]), (7, &[1; 7][..]), (7, &[-1; 6][..]), (30_000, &too_many[..])] {
        assert_invalid(&copy_growths(&mut c, "a", &[bad]).unwrap_err(), "growths");
    }
    assert_eq!(marks(&c, "a"), [(3, vec![5, 7]), (4, vec![9, 8, 2]), (6, vec![])]);
    assert_eq!(topic(&c, "a").partitions, 6);
    assert_conflict(&copy_growths(&mut c, "t", &[(3, &[5, 7])]).unwrap_err(), "has no topic");
}

#[test]
fn a_forced_promotion_lowers_the_marks_to_the_ends() {
    let mut c = grown();
    request(&mut c, put(promoting(PromotionMode::Forced))).unwrap();
    begin(&mut c, PromotionMode::Forced).unwrap();
    assert_conflict(&copy_growths(&mut c, "a", &[(4, &[9, 8, 2])]).unwrap_err(), "is Promoting");
    finish(&mut c, &[6, 4, 1]).unwrap();
    assert_eq!(marks(&c, "a"), [(3, vec![5, 4])]);
}

#[test]
fn an_adopted_or_restored_topic_copies_all_growths_again() {
    let mut c = grown();
    alter(&mut c, "t", Some(3), &[]).unwrap();
    adopt(&mut c, "t", false).unwrap();
    copy_growths(&mut c, "t", &[(3, &[2, 1])]).unwrap();
    assert_eq!(marks(&c, "t"), [(3, vec![2, 1])]);
    c.state.prepare_restore("s3://old", Vec::new());
    assert!(marks(&c, "t").is_empty());
}
