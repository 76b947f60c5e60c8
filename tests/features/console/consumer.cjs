// As much of an NSQ client as the console needs to have something to show.
const net = require("node:net");

const MESSAGE_FRAME = 2;
/** Size and type of the frame; then time, attempts and id of the message. */
const [FRAME_HEAD, ID_AT, BODY_AT] = [8, 18, 34];

function sized(text) {
  const size = Buffer.alloc(4);
  size.writeUInt32BE(Buffer.byteLength(text));
  return Buffer.concat([size, Buffer.from(text)]);
}

function connect(node, name, agent = "go-nsq/1.1.0") {
  const socket = net.connect(node.tcp, "127.0.0.1").setNoDelay();
  const identity = JSON.stringify({ client_id: name, hostname: name, user_agent: agent });
  socket.write(Buffer.concat([Buffer.from("  V2IDENTIFY\n"), sized(identity)]));
  // Nodes are killed on purpose.
  return socket.on("error", () => socket.destroy());
}

/** `answer` gets a body and gives "FIN", "REQ", or nothing to hold the message; also through a promise. */
function consume(node, { topic, channel, name, agent, token, ready = 20, answer = () => "FIN" }) {
  const socket = connect(node, name, agent);
  if (token) socket.write(Buffer.concat([Buffer.from("AUTH\n"), sized(token)]));
  socket.write(`SUB ${topic} ${channel}\nRDY ${ready}\n`);

  async function handle(frame) {
    if (frame.readUInt32BE(4) !== MESSAGE_FRAME) {
      if (frame.toString("latin1", FRAME_HEAD) === "_heartbeat_") socket.write("NOP\n");
      return;
    }
    const id = frame.toString("latin1", ID_AT, BODY_AT);
    const command = await answer(frame.toString("utf8", BODY_AT));
    if (command) socket.write(command === "REQ" ? `REQ ${id} 0\n` : `FIN ${id}\n`);
  }

  let unread = Buffer.alloc(0);
  socket.on("data", (bytes) => {
    unread = Buffer.concat([unread, bytes]);
    while (unread.length >= 4 && unread.length >= 4 + unread.readUInt32BE(0)) {
      const end = 4 + unread.readUInt32BE(0);
      handle(unread.subarray(0, end));
      unread = unread.subarray(end);
    }
  });
  return socket;
}

module.exports = { connect, consume, sized };
