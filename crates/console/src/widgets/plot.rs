//! One series as a line that fills the SVG element around it.

use askama::Template;

#[derive(Clone, Template)]
#[template(path = "plot.html")]
pub(crate) struct Plot {
    colour: &'static str,
    width: usize,
    line: String,
    area: String,
}

impl Plot {
    /// `top` is the value at the upper edge. A missing value interrupts the line.
    pub(crate) fn new(values: &[Option<f64>], top: f64, colour: &'static str) -> Self {
        let (mut line, mut area, mut first) = (String::new(), String::new(), 0);
        for run in values.split(Option::is_none) {
            let heights = run.iter().flatten().map(|value| 100.0 - value / top * 100.0);
            let points: Vec<String> = (first..).zip(heights).map(|(x, y)| format!("{x} {y:.1}")).collect();
            if !points.is_empty() {
                // `h0` makes a dot of a single point.
                line += &format!("M{}h0", points.join("L"));
                area += &format!("M{}V100H{first}z", points.join("L"));
            }
            first += run.len() + 1;
        }
        Self {
            colour,
            width: values.len().max(2) - 1,
            line,
            area,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Plot;

    #[test]
    fn a_gap_stays_a_gap() {
        let plot = Plot::new(&[Some(0.0), Some(5.0), None, Some(10.0)], 10.0, "ok");
        assert_eq!(plot.line, "M0 100.0L1 50.0h0M3 0.0h0");
    }
}
