// Reads, writes and watches the keys below shop/. docs/other-languages.md shows how to run it.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import grpc from "@grpc/grpc-js";
import protoLoader from "@grpc/proto-loader";

const retryable = [grpc.status.UNAVAILABLE, grpc.status.DEADLINE_EXCEEDED, grpc.status.RESOURCE_EXHAUSTED];
const within = seconds => ({ deadline: Date.now() + seconds * 1000 });

// connect returns a client that spreads its calls over all members that it can reach.
function connect(target, directory) {
  const proto = fileURLToPath(new URL("../../api/replkv/v1/replkv.proto", import.meta.url));
  // Revisions are strings, because JavaScript's numbers cannot hold every int64.
  const definition = protoLoader.loadSync(proto, { longs: String, enums: String, defaults: true });
  const { KV } = grpc.loadPackageDefinition(definition).replkv.v1;
  const read = name => readFileSync(join(directory, name));
  return new KV(target, grpc.credentials.createSsl(read("ca.crt"), read("client.key"), read("client.crt")), {
    "grpc.ssl_target_name_override": "replkv.invalid",
    "grpc.service_config": JSON.stringify({ loadBalancingConfig: [{ round_robin: {} }] }),
    "grpc.max_reconnect_backoff_ms": 2000,
  });
}

async function pauseOrThrow(error) {
  if (!retryable.includes(error.code)) throw error;
  console.error(`retrying after ${error.message}`);
  await sleep(1000);
}

// retry repeats a call for a while. Use it only for calls that do no harm if they take effect twice.
async function retry(call) {
  for (let attempt = 0; attempt < 30; attempt++) {
    try {
      return await call();
    } catch (error) {
      await pauseOrThrow(error);
    }
  }
  return call();
}

const unary = (kv, method, request) => retry(() => promisify(kv[method]).call(kv, request, within(10)));

// prefixRange returns the range of all keys that begin with prefix.
function prefixRange(prefix) {
  const last = prefix.findLastIndex(byte => byte !== 0xff);
  if (last < 0) return { from: prefix, open: true };
  return { from: prefix, to: Buffer.from([...prefix.subarray(0, last), prefix[last] + 1]) };
}

// setIfUnchanged writes value unless the key has changed since item was read (compare-and-swap).
// It returns false if the key has changed. After a retry, that change can be the first attempt.
async function setIfUnchanged(kv, item, value) {
  try {
    await unary(kv, "Set", { key: item.key, value, condition: { ifRevision: item.modRevision } });
  } catch (error) {
    if (error.code !== grpc.status.FAILED_PRECONDITION) throw error;
    return false;
  }
  return true;
}

// watch yields each event after revision once and in order, also if members fail.
async function* watch(kv, range, revision) {
  for (;;) {
    let events = [];
    try {
      // The deadline ends the wait for a member whose machine has vanished.
      for await (const response of kv.Watch({ range, afterRevision: revision, progressMs: 5000 }, within(60))) {
        events = events.concat(response.events);
        if (!response.continued) { // the revision is complete
          yield* events;
          [events, revision] = [[], response.revision];
        }
      }
    } catch (error) {
      if (error.code !== grpc.status.DEADLINE_EXCEEDED) await pauseOrThrow(error);
    }
  }
}

if (process.argv.length !== 4) {
  console.error("usage: example.js ipv4:ADDRESS,ADDRESS,... CREDENTIAL_DIRECTORY");
  process.exit(1);
}
const kv = connect(process.argv[2], process.argv[3]);

// Keys and values must be buffers. The library would decode a string as base64.
const key = Buffer.from("shop/pears");
await unary(kv, "Set", { key, value: Buffer.from("10") });
const { item } = await unary(kv, "Get", { key });
console.log(`get ${item.key} ${item.value}`);

for (const value of ["9", "8"]) { // the second write fails, because the first has changed the key
  console.log(`set ${value}`, await setIfUnchanged(kv, item, Buffer.from(value)) ? "succeeded" : "found a conflict");
}

const shop = prefixRange(Buffer.from("shop/"));
const pages = await retry(() => kv.Scan({ range: shop }, within(10)).toArray());
for (const { key, value } of pages.flatMap(page => page.items)) console.log(`scan ${key} ${value}`);

console.log("watching");
for await (const event of watch(kv, shop, pages[0].revision)) {
  console.log(`${event.kind} ${event.item.key} ${event.item.value}`);
}
