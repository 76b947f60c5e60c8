//! Series over time, with axes, events and the texts of the cursor.

use askama::Template;
use nsquorum_api::Timestamp;
use nsquorum_api::v1::History;
use nsquorum_display::{duration, rate, visible};

use super::plot::Plot;

const NANOS: u64 = 1_000_000_000;
/// Between the four lines of the grid.
const BANDS: f64 = 3.0;

#[derive(Clone, Copy)]
pub(crate) enum Unit {
    Count,
    Seconds,
}

impl Unit {
    fn show(self, value: f64) -> String {
        match self {
            Self::Count => rate(value),
            Self::Seconds => duration(value),
        }
    }

    /// A round distance between lines of the grid that leaves room for this value.
    fn band(self, highest: f64) -> f64 {
        // Labels are rounded to whole minutes, hours or days, so a line at 150 s would read 2 min.
        let unit = match (self, highest) {
            (Self::Seconds, 108_000.0..) => 86_400.0,
            (Self::Seconds, 5400.0..) => 3600.0,
            (Self::Seconds, 90.0..) => 60.0,
            _ => 1.0,
        };
        let least = (highest / unit / BANDS).max(1.0);
        let power = 10_f64.powf(least.log10().floor());
        let factor = [1.0, 2.0, 3.0, 5.0].into_iter().find(|factor| factor * power >= least);
        factor.unwrap_or(10.0) * power * unit
    }
}

/// The name of a series in a [`History`], its label and its colour.
pub(crate) type Series = (&'static str, &'static str, &'static str);

struct Label {
    percent: f64,
    text: String,
}

#[derive(Template)]
#[template(path = "chart.html", whitespace = "minimize")]
pub(crate) struct Chart {
    description: String,
    plots: Vec<Plot>,
    values: Vec<Label>,
    times: Vec<Label>,
    events: Vec<Label>,
    /// One for each step; `|` separates the steps and `;` the lines.
    tips: String,
    is_empty: bool,
}

impl Chart {
    pub(crate) fn new(history: &History, unit: Unit, series: &[Series]) -> Self {
        let values_of = |(name, ..): &Series| -> Vec<Option<f64>> {
            let values = history.series.get(*name).into_iter().flatten();
            values.map(|value| value.map(f64::from)).collect()
        };
        let all: Vec<_> = series.iter().map(values_of).collect();
        let highest = all.iter().flatten().flatten().copied().reduce(f64::max);
        let band = unit.band(highest.unwrap_or_default());
        let steps = all.iter().map(Vec::len).max().unwrap_or_default();
        let (start, span) = (
            history.start.0 / NANOS,
            (steps.max(2) as u64 - 1) * history.step_seconds.max(1),
        );
        let at = |second: u64, text: String| Label {
            percent: (second.saturating_sub(start) as f64 / span as f64 * 100.0).min(100.0),
            text,
        };
        let clock = |second: u64, end: usize| Timestamp(second * NANOS).to_string()[11..end].to_owned();
        let tick = match span {
            ..=900 => 120,
            901..=7200 => 900,
            _ => 21_600,
        };
        let tip = |step: usize| {
            let lines = all.iter().zip(series).map(|(values, (_, label, _))| {
                let value = values.get(step).copied().flatten();
                format!(
                    ";{} {label}",
                    value.map_or("unknown".to_owned(), |value| unit.show(value))
                )
            });
            clock(start + step as u64 * history.step_seconds, 19) + &lines.collect::<String>()
        };
        let value = |line: f64| Label {
            percent: 100.0 - line / BANDS * 100.0,
            text: unit.show(line * band).replace(".0", ""),
        };
        let labels: Vec<_> = series.iter().map(|series| series.1).collect();
        let peak = highest.map_or("unknown".to_owned(), |value| unit.show(value));
        let plots = all.iter().zip(series).rev();
        let ticks = (start.next_multiple_of(tick)..=start + span).step_by(tick as usize);
        let mut events: Vec<_> = (history.events.iter())
            .map(|event| at(event.time.0 / NANOS, visible(&event.text).into_owned()))
            .collect();
        drop_crowded_texts(&mut events);
        Self {
            description: format!("Chart of {}. The highest value is {peak}.", labels.join(" and ")),
            plots: plots
                .map(|(values, series)| Plot::new(values, band * BANDS, series.2))
                .collect(),
            values: [0.0, 1.0, 2.0, BANDS].map(value).into(),
            times: ticks.map(|second| at(second, clock(second, 16))).collect(),
            events,
            tips: (0..steps).map(tip).collect::<Vec<_>>().join("|"),
            is_empty: highest.is_none(),
        }
    }
}

/// Of events whose texts would overlap, the latest keeps its text. All keep their lines.
fn drop_crowded_texts(events: &mut [Label]) {
    const TEXT_WIDTH_PERCENT: f64 = 25.0;
    events.sort_by(|a, b| b.percent.total_cmp(&a.percent));
    let mut free_below = f64::MAX;
    for event in events {
        if event.percent < free_below {
            free_below = event.percent - TEXT_WIDTH_PERCENT;
        } else {
            event.text.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{BANDS, Unit};

    #[test]
    fn the_lines_of_a_time_axis_lie_where_their_labels_say() {
        let tops = [140.0, 8000.0, 200_000.0].map(|highest| (Unit::Seconds.band(highest) * BANDS) as u64);
        assert_eq!(tops, [3 * 60, 3 * 3600, 3 * 86_400]);
    }
}
