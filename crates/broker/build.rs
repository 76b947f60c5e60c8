//! Compiles what a topic's leader and its proxies say to each other. `protox` reads it, so no `protoc` need be
//! installed.

use std::path::Path;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Relative to this package, where cargo runs this: clones of the project share their builds, and this program with
    // them.
    let root = Path::new("proto");
    let file = root.join("topic.proto");
    println!("cargo::rerun-if-changed={}", file.display());
    let descriptors = protox::compile([&file], [root])?;
    prost_build::Config::new()
        .boxed(".nsquorum.topic.v1.Reply.reply.effect")
        .boxed(".nsquorum.topic.v1.Question.asked.poll")
        .bytes(["."])
        .compile_fds(descriptors)?;
    Ok(())
}
