//! `--hold-feature-level`: a node announces less than it knows, so that the previous release can still open the data.

use nsquorum_ids::FeatureLevel;

/// Whether a level below [`FeatureLevel::PREVIOUS`] can be held depends on the data, so the node's start checks that.
pub(crate) fn parse(text: &str) -> Result<FeatureLevel, String> {
    let Ok(number) = text.trim().parse() else {
        return Err(format!(
            "a feature level is a number, such as {}",
            FeatureLevel::PREVIOUS
        ));
    };
    let level = FeatureLevel::new(number);
    if level > FeatureLevel::CURRENT {
        return Err(format!(
            "this release knows no feature level above {}",
            FeatureLevel::CURRENT
        ));
    }
    Ok(level)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_is_a_level_that_this_release_knows() {
        for level in [FeatureLevel::PREVIOUS, FeatureLevel::CURRENT] {
            assert_eq!(parse(&level.to_string()), Ok(level));
        }
        let too_high = (FeatureLevel::CURRENT.get() + 1).to_string();
        assert!(parse(&too_high).unwrap_err().contains("above"));
        assert!(parse("0.6.0").unwrap_err().contains("number"));
    }
}
