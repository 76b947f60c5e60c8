//! Amounts of bytes: `1048576`, `256MiB`, `1.5GiB`, `1GB`.

use bytesize::ByteSize;

/// Parses an amount of bytes. `MB` and `M` count in thousands, `MiB` and `Mi` in 1,024s.
pub fn parse(text: &str) -> Result<u64, String> {
    let bytes = text.trim().parse::<ByteSize>().ok().map(|size| size.as_u64());
    // The library saturates.
    let bytes = bytes.filter(|bytes| *bytes < u64::MAX || text.parse() == Ok(u64::MAX));
    bytes.ok_or_else(|| format!("{text:?} is not an amount of bytes such as 1048576, 256MiB or 1.5GB"))
}

/// The same, for something that is held in memory.
pub(super) fn parse_length(text: &str) -> Result<usize, String> {
    usize::try_from(parse(text)?).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_numbers_and_units() {
        assert_eq!(parse("1048576"), Ok(1 << 20));
        assert_eq!(parse("4KiB"), Ok(4096));
        assert_eq!(parse("256 MiB"), Ok(256 << 20));
        assert_eq!(parse("1Gi"), Ok(1 << 30));
        assert_eq!(parse("1.5GiB"), Ok(3 << 29));
        assert_eq!(parse("1GB"), Ok(1_000_000_000));
        for text in ["", "MiB", "-1", "1,5GiB", "1.5", "1 potato", "99999999999GiB"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
