//! Figures with their units, rounded as people read them.

/// `64,210`.
pub fn number(count: u64) -> String {
    let digits = count.to_string();
    let mut text = String::new();
    for (place, digit) in digits.char_indices() {
        text.extend((place > 0 && (digits.len() - place).is_multiple_of(3)).then_some(','));
        text.push(digit);
    }
    text
}

/// `1 topic`, `1,284 topics`. The noun must form its plural with s.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", number(count), if count == 1 { "" } else { "s" })
}

/// `0`, `0.4`, `2,412`; without a unit.
pub fn rate(per_second: f64) -> String {
    if per_second > 0.0 && per_second < 9.95 {
        return format!("{:.1}", per_second.max(0.1));
    }
    number(per_second.round() as u64)
}

/// `4.1 ms`, `0.3 s`, `26 min`, `3 h`, `12 days`.
pub fn duration(seconds: f64) -> String {
    match seconds {
        ..=0.0 => "0 s".to_owned(),
        ..0.01 => format!("{:.1} ms", seconds * 1000.0),
        ..0.1 => format!("{:.0} ms", seconds * 1000.0),
        ..10.0 => format!("{seconds:.1} s"),
        ..120.0 => format!("{seconds:.0} s"),
        ..7200.0 => format!("{:.0} min", seconds / 60.0),
        ..172_800.0 => format!("{:.0} h", seconds / 3600.0),
        _ => counted((seconds / 86_400.0).round() as u64, "day"),
    }
}

/// `512 B`, `61.2 GiB`, `310 GiB`.
pub fn bytes(count: u64) -> String {
    const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    let power = count.max(1).ilog2() / 10;
    let value = count as f64 / (1_u64 << (10 * power)) as f64;
    let decimals = usize::from(power > 0 && value < 100.0);
    format!("{value:.decimals$} {}", UNITS[power as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_rounded_and_never_to_zero() {
        assert_eq!([999, 1_234_567].map(number), ["999", "1,234,567"]);
        assert_eq!([0.0, 0.01, 2412.4].map(rate), ["0", "0.1", "2,412"]);
        assert_eq!([0.0041, 1560.0, 1e6].map(duration), ["4.1 ms", "26 min", "12 days"]);
        assert_eq!([0, 1536, 310 << 30].map(bytes), ["0 B", "1.5 KiB", "310 GiB"]);
    }
}
