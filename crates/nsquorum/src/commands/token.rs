//! `nsquorum token`.

use anyhow::anyhow;
use clap::{Args, Subcommand};
use nsquorum_access::{Grant, Right};
use nsquorum_api::v1::Role;
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom as _, SystemRandom};

use super::output::{json_line, print};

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
        /// viewer, reader, backup or operator: for all topics. With rights alone it is team.
        #[arg(long, required_unless_present_any = ["publish", "consume", "read", "operate", "create"])]
        role: Option<Role>,
        /// It may publish to these topics. In all rights, `*` stands for anything.
        #[arg(long, value_name = "TOPIC,...", value_delimiter = ',', value_parser = grant(Right::Publish))]
        publish: Vec<Grant>,
        /// It may consume these channels.
        #[arg(long, value_name = "TOPIC/CHANNEL,...", value_delimiter = ',', value_parser = grant(Right::Consume))]
        consume: Vec<Grant>,
        /// It may see the bodies, keys and dead letters of these topics.
        #[arg(long, value_name = "TOPIC,...", value_delimiter = ',', value_parser = grant(Right::Read))]
        read: Vec<Grant>,
        /// It may create, configure, empty and delete these, and redrive their dead letters.
        #[arg(long, value_name = "TOPIC[/CHANNEL],...", value_delimiter = ',', value_parser = grant(Right::Operate))]
        operate: Vec<Grant>,
        /// Its publishes and subscriptions may create these.
        #[arg(long, value_name = "TOPIC[/CHANNEL],...", value_delimiter = ',', value_parser = grant(Right::Create))]
        create: Vec<Grant>,
        /// Print one JSON object.
        #[arg(long)]
        json: bool,
    },
}

fn grant(right: Right) -> impl Fn(&str) -> Result<Grant, &'static str> + Clone {
    move |names| format!("{right}={}", names.trim()).parse()
}

fn parse_name(text: &str) -> Result<String, &'static str> {
    let is_plain = |character: char| character.is_alphanumeric() || "-_.@".contains(character);
    match !text.is_empty() && text.chars().all(is_plain) {
        true => Ok(text.to_owned()),
        false => Err("a name has letters, digits, and - _ . @"),
    }
}

/// Carries the command out.
pub(crate) fn run(commands: TokenCommands) -> anyhow::Result<()> {
    let TokenCommand::New {
        name,
        role,
        publish,
        consume,
        read,
        operate,
        create,
        json,
    } = commands.command;
    let role = role.unwrap_or(Role::Team);
    let mut random = [0; TOKEN_BYTES];
    let filled = SystemRandom::new().fill(&mut random);
    filled.map_err(|_| anyhow!("the system gives no random bytes"))?;
    let token = hex::encode(random);
    let mut line = format!(
        "{name} {role} {}",
        hex::encode(digest(&SHA256, token.as_bytes()).as_ref())
    );
    line.extend(
        [publish, consume, read, operate, create]
            .concat()
            .iter()
            .map(|grant| format!(" {grant}")),
    );
    print(&match json {
        true => json_line(&serde_json::json!({"name": name, "role": role, "token": token, "line": line}))?,
        false => format!(
            "The token, for --token-file, the console and a client's AUTH secret. It is stored nowhere:\n{token}\n\n\
             Its line for --admin-tokens-file of every node:\n{line}"
        ),
    })
}
