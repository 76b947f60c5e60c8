//! Compiles what nodes and replicas say to each other. `protox` reads it, so no `protoc` need be installed.

use std::path::Path;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Relative to this package, where cargo runs this: clones of the project share their builds, and this program with
    // them.
    let root = Path::new("proto");
    let files = ["formation.proto", "node.proto", "raft.proto"].map(|name| root.join(name));
    for file in &files {
        println!("cargo::rerun-if-changed={}", file.display());
    }
    let descriptors = protox::compile(&files, [root])?;
    prost_build::Config::new().bytes(["."]).compile_fds(descriptors)?;
    Ok(())
}
