//! What `up` prints once all nodes serve. Whoever follows it line by line has seen what the cluster does.

use std::fmt::Write as _;
use std::io::Write as _;
use std::path::Path;

use super::shell;
use crate::commands::local_cluster::cluster_file::ClusterFile;
use crate::commands::local_cluster::plan::Plan;

const WIDTH: usize = 80;
const DEMO: [(&str, &str); 8] = [
    ("status", "what needs attention"),
    ("dead list invoices billing", "three invoices fail, and why"),
    ("find RE-117", "one of them"),
    ("find RE-99", "one with a long history"),
    ("dead redrive invoices billing", "this time they pass"),
    ("peek payments ledger", "two wait for a retry"),
    ("audit", "who has changed what"),
    ("top", "rates and backlogs, live"),
];

/// Prints the page, or for programs the content of the file.
pub(super) fn print(plan: &Plan, file: &ClusterFile<'_>, dir: &Path, json: bool, is_demo: bool) -> anyhow::Result<()> {
    if json {
        return Ok(writeln!(std::io::stdout().lock(), "{}", file.json()?)?);
    }
    let pids: Vec<u32> = (0..plan.nodes.len()).filter_map(|node| file.pid(node)).collect();
    let path = std::env::var_os("PATH");
    let program = Path::new(&plan.nodes[0].argv[0]);
    let folder = (!shell::finds(path.as_deref(), program))
        .then(|| program.parent())
        .flatten();
    let text = text(
        plan,
        &pids,
        &shell::path(dir),
        folder.map(shell::path).as_deref(),
        is_demo,
    );
    std::io::stdout().lock().write_all(text.as_bytes())?;
    Ok(())
}

/// `program_folder` is where the program is, if a shell does not find it.
fn text(plan: &Plan, pids: &[u32], dir: &str, program_folder: Option<&str>, is_demo: bool) -> String {
    let mut text = match plan.nodes.len() {
        1 => "\nnsquorum is running: one node. Any NSQ client can use it as it is.\n".to_owned(),
        nodes => {
            let may_die = match (nodes - 1) / 2 {
                0 => "None".to_owned(),
                1 => "One".to_owned(),
                more => more.to_string(),
            };
            format!(
                "\nnsquorum is running: {nodes} nodes, one queue. Any NSQ client can use any of them.\n\
                 {may_die} of them may die, and nothing that was answered OK is lost.\n"
            )
        }
    };
    text.push_str("\n          process  TCP              HTTP             lookup (HTTP)\n");
    for (node, pid) in plan.nodes.iter().zip(pids) {
        // Writing to a String does not fail; so below.
        _ = writeln!(
            text,
            "  {}  {pid:<7}  {:<15}  {:<15}  {}",
            node.name, node.tcp, node.http, node.lookup_http
        );
    }
    _ = writeln!(text, "\nThe console: http://{}/console/", plan.nodes[0].http);
    text.push_str("\nTry in another terminal, line by line:\n\n");
    if let Some(folder) = program_folder {
        _ = writeln!(text, "  PATH={folder}:$PATH");
    }
    let needs_token = plan.nodes[0].argv.iter().any(|word| word == "--require-accounts");
    if needs_token {
        text.push_str("  export NSQUORUM_TOKEN_FILE=FILE                 # with an operator's token\n");
    }
    let has_tls = plan.nodes[0].argv.iter().any(|word| word.starts_with("--tls-cert"));
    if has_tls {
        text.push_str("  export NSQUORUM_TLS_CA=FILE                     # the certificate's authority\n");
    }
    // Elsewhere than on the usual ports the commands have to be told where the nodes are.
    let place = match plan.has_usual_ports() {
        true => String::new(),
        false => format!(" --dir {dir}"),
    };
    let first = &plan.nodes[0];
    let pid = pids.first().copied().unwrap_or_default();
    let lines = [
        (
            format!("nsquorum tail chat --channel me --consume{place} &"),
            "prints what comes",
        ),
        (format!("nsquorum pub chat hello{place}"), ""),
        (
            format!("curl -d 'hello again' 'http://{}/pub?topic=chat'", first.http),
            "",
        ),
        (format!("kill -9 {pid}"), "kills node-1"),
        (format!("nsquorum pub chat 'still here'{place}"), ""),
        (format!("nsquorum status{place}"), "nodes, topics, who leads"),
    ];
    let mut lines = lines.to_vec();
    if needs_token || has_tls {
        lines.retain(|(command, _)| !command.starts_with("curl"));
    }
    let of_demo = DEMO.map(|(command, what)| (format!("nsquorum {command}{place}"), what));
    for (command, what) in if is_demo { of_demo.to_vec() } else { lines } {
        let line = match what {
            "" => format!("  {command}"),
            what => format!("  {command:<47} # {what}"),
        };
        // A remark that does not fit says less than a line in one piece.
        match line.chars().count() <= WIDTH {
            true => _ = writeln!(text, "{line}"),
            false => _ = writeln!(text, "  {command}"),
        }
    }
    _ = writeln!(
        text,
        "\nData, logs and cluster.json are in {dir}.\nCtrl-C stops all nodes; the next start goes on with the data.\n"
    );
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(nodes: usize, base_port: u16, program_folder: Option<&str>) -> String {
        let dir = tempfile::tempdir().unwrap();
        let plan = Plan::load_or_make(dir.path(), Some(nodes), Some(base_port), &[]).unwrap();
        let pids: Vec<u32> = (0..nodes)
            .map(|node| 4_194_000 + u32::try_from(node).unwrap())
            .collect();
        text(&plan, &pids, "~/nsquorum/nsquorum-data", program_folder, false)
    }

    #[test]
    fn every_line_fits_a_terminal() {
        let folder = Some("~/.cache/nsquorum/target/release");
        for text in [page(3, 4150, folder), page(9, 40_150, folder), page(1, 4150, None)] {
            for line in text.lines() {
                assert!(line.chars().count() <= WIDTH, "{} in {line:?}", line.chars().count());
            }
        }
    }

    #[test]
    fn commands_are_as_short_as_they_can_be() {
        let text = page(3, 4150, None);
        assert!(
            text.contains("\n  nsquorum pub chat hello\n") && !text.contains("PATH="),
            "{text}"
        );
        assert!(text.contains(" 127.0.0.1:4161\n"), "{text}");
        assert!(text.contains(" http://127.0.0.1:4151/console/\n"), "{text}");
        let elsewhere = page(3, 24_150, Some("/opt/queue"));
        assert!(elsewhere.contains("\n  PATH=/opt/queue:$PATH\n"), "{elsewhere}");
        assert!(
            elsewhere.contains("pub chat hello --dir ~/nsquorum/nsquorum-data\n"),
            "{elsewhere}"
        );
    }
}
