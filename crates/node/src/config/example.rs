//! A configuration file with all settings, commented out.

use super::setting::Setting;
use crate::cli::heading;

const COLUMNS: usize = 100;

/// The settings under a heading.
pub(super) fn under(heading: &str) -> impl Iterator<Item = &'static Setting> {
    Setting::all()
        .iter()
        .filter(move |setting| setting.0.get_help_heading() == Some(heading))
}

/// See the module documentation.
pub fn example() -> String {
    let mut text = comment(
        "The settings of a node, for `nsquorum serve --config FILE`. Each is shown with its default, or with a \
         placeholder in capitals if it has none. A flag (--msg-timeout) beats a variable (NSQUORUM_MSG_TIMEOUT), which \
         beats this file. Check the file with `nsquorum config check FILE`",
    );
    for heading in heading::ALL {
        text += &format!("\n#### {heading}\n");
        for setting in under(heading) {
            let shown = setting
                .default()
                .unwrap_or(setting.placeholder().trim_end_matches(",..."));
            let value = if setting.is_list() {
                format!("{:?}", shown.split(',').collect::<Vec<_>>())
            } else if setting.holds::<bool>() || shown.parse::<u64>().is_ok() {
                shown.to_owned()
            } else {
                format!("{shown:?}")
            };
            text += &format!("\n{}#{} = {value}\n", comment(&setting.help()), setting.key());
        }
    }
    text
}

fn comment(sentences: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in sentences.split_whitespace() {
        match lines.last_mut().filter(|line| line.len() + word.len() < COLUMNS) {
            Some(line) => line.extend([" ", word]),
            None => lines.push(format!("# {word}")),
        }
    }
    lines.join("\n") + ".\n"
}
