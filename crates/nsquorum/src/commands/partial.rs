//! The exit code of a command whose result may lack something.

use clap::Args;
use nsquorum_node::process::exit::Exit;

/// The flag of such a command.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct Partial {
    /// Exit with 0 instead of 3 if the result is partial.
    #[arg(long)]
    accept_partial: bool,
}

impl Partial {
    pub(super) const fn exit(self, is_whole: bool) -> Exit {
        if is_whole || self.accept_partial {
            Exit::Ok
        } else {
            Exit::Degraded
        }
    }
}
