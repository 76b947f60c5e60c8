//! `nsquorum token`.

use anyhow::anyhow;
use clap::{Args, Subcommand};
use nsquorum_api::v1::Role;
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom as _, SystemRandom};

use super::output::print;

const TOKEN_BYTES: usize = 32;

/// Flags of `token`.
#[derive(Debug, Args)]
pub(crate) struct TokenCommands {
    #[command(subcommand)]
    command: TokenCommand,
}

#[derive(Debug, Subcommand)]
enum TokenCommand {
    /// Make a token, and its line for the nodes' --admin-tokens-file. No node is asked.
    New {
        /// Who or what uses it. The audit trail shows this name.
        #[arg(value_parser = parse_name)]
        name: String,
        /// viewer, reader or operator.
        #[arg(long)]
        role: Role,
        /// Print one JSON object.
        #[arg(long)]
        json: bool,
    },
}

fn parse_name(text: &str) -> Result<String, &'static str> {
    let is_plain = |character: char| character.is_alphanumeric() || "-_.@".contains(character);
    match !text.is_empty() && text.chars().all(is_plain) {
        true => Ok(text.to_owned()),
        false => Err("a name has letters, digits, and - _ . @"),
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Carries the command out.
pub(crate) fn run(commands: TokenCommands) -> anyhow::Result<()> {
    let TokenCommand::New { name, role, json } = commands.command;
    let mut random = [0; TOKEN_BYTES];
    let filled = SystemRandom::new().fill(&mut random);
    filled.map_err(|_| anyhow!("the system gives no random bytes"))?;
    let token = hex(&random);
    let line = format!("{name} {role} {}", hex(digest(&SHA256, token.as_bytes()).as_ref()));
    print(&match json {
        true => serde_json::json!({"name": name, "role": role, "token": token, "line": line}).to_string(),
        false => format!(
            "The token, for --token-file and the console. It is stored nowhere:\n{token}\n\n\
             Its line for --admin-tokens-file of every node:\n{line}"
        ),
    })
}
