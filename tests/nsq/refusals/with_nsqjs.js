// Publishes with nsqjs's defaults. publishing.py describes the arguments, the input and the output.
const fs = require("node:fs");
const { Writer } = require("nsqjs");

const [address, topic, way] = process.argv.slice(2);
const [host, port] = address.split(":");
const lines = fs.readFileSync(0, "utf8").trim().split("\n");
const writer = new Writer(host, Number(port));

function publish(call, bodies) {
  return new Promise((resolve) => {
    writer.publish(topic, bodies, (error) => {
      console.log(`${call} ${error ? error.message : "OK"}`);
      resolve();
    });
  });
}

// Node ends the process at an `error` event without a listener.
writer.on("error", console.error);
writer.once("ready", async () => {
  for (const [call, line] of lines.entries()) {
    const answered = publish(call, line.split("\t"));
    if (way !== "pipelined") await answered;
  }
});
writer.connect();
