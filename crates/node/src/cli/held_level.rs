//! `--hold-feature-level`: a node announces less than it knows, so that the previous release can still open the data.

use nsquorum_consensus::{ClusterNode, ConsensusError};
use nsquorum_ids::{FEATURE_LEVEL, FeatureLevel, HELD_LEVEL_MIN};

pub(crate) fn parse(text: &str) -> Result<FeatureLevel, String> {
    let Ok(number) = text.trim().parse() else {
        return Err(format!("a feature level is a number, such as {HELD_LEVEL_MIN}"));
    };
    let level = FeatureLevel::new(number);
    if level > FEATURE_LEVEL {
        return Err(format!("this release knows no feature level above {FEATURE_LEVEL}"));
    }
    if level < HELD_LEVEL_MIN {
        return Err(format!(
            "this release stores data that releases below feature level {HELD_LEVEL_MIN} would lose; upgrade to the \
             release with that level first"
        ));
    }
    Ok(level)
}

/// Announces the held level, or the cluster's if that is higher: a hold never lets the level rise further. Returns what
/// the node has announced.
pub(crate) async fn announce(
    cluster: &ClusterNode,
    held: Option<FeatureLevel>,
) -> Result<FeatureLevel, ConsensusError> {
    let mut level = held.unwrap_or(FEATURE_LEVEL);
    loop {
        match cluster.announce_level(level).await {
            Ok(()) => return Ok(level),
            Err(ConsensusError::OldRelease { cluster: reached, .. }) if level < FEATURE_LEVEL => {
                tracing::warn!(%reached, "the data have passed --hold-feature-level, and stay at their level");
                level = reached.min(FEATURE_LEVEL);
            }
            Err(error) => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_levels_of_this_and_the_previous_release_can_be_held() {
        for level in [HELD_LEVEL_MIN, FEATURE_LEVEL] {
            assert_eq!(parse(&level.to_string()), Ok(level));
        }
        assert!(
            parse(&(HELD_LEVEL_MIN.get() - 1).to_string())
                .unwrap_err()
                .contains("would lose")
        );
        assert!(
            parse(&(FEATURE_LEVEL.get() + 1).to_string())
                .unwrap_err()
                .contains("above")
        );
        assert!(parse("0.4.0").unwrap_err().contains("number"));
    }
}
