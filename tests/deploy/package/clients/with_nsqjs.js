// Publishes BODY as the shop, then prints and finishes billing's messages: with_nsqjs.js OPTIONS BODY
const { once } = require("node:events");
const fs = require("node:fs");
const { promisify } = require("node:util");
const vm = require("node:vm");
const { Reader, Writer } = require("nsqjs");

const [options, body] = process.argv.slice(2);

function optionsOf(account) {
  return vm.runInNewContext(`({ ${options} })`, { token: fs.readFileSync(`${account}.token`, "utf8") });
}

async function publish() {
  const writer = new Writer("queue3.example", 4150, optionsOf("shop"));
  writer.connect();
  await once(writer, "ready");
  await promisify(writer.publish).call(writer, "invoices", body);
  writer.close();
}

function consume() {
  const lookupdHTTPAddresses = [1, 2, 3].map((n) => `https://queue${n}.example:4152`);
  const reader = new Reader("invoices", "billing", { lookupdHTTPAddresses, maxInFlight: 3, ...optionsOf("billing") });
  reader.on("message", (message) => {
    console.log(message.body.toString());
    message.finish();
  });
  reader.connect();
}

publish().then(consume);
