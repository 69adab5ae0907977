// A web service with live settings and a liveness probe.
//
// Usage: node web_service.mts PORT

import { createServer } from "node:http";
import { connect, type Snapshot } from "pawl-client";

function parse(snapshot: Snapshot) {
  const repeat = Number(snapshot.text("settings/repeat") ?? 1);
  if (!Number.isInteger(repeat) || repeat < 1 || repeat > 100) {
    throw new RangeError("settings/repeat must be an integer from 1 to 100");
  }
  return { greeting: snapshot.text("settings/greeting") ?? "hello", repeat };
}

// These are closed in reverse order, so the last request still has the client.
await using client = await connect();
await using view = await client.view("settings/");
let settings = parse(view.snapshot); // At the start, there are no earlier settings to keep.
await using server = createServer((request, response) => {
  if (request.url === "/livez") {
    // An outage ends by itself, so only a permanent error asks for a restart.
    response.writeHead(view.error ? 500 : 200).end(view.error?.message);
  } else {
    response.end(`${settings.greeting}\n`.repeat(settings.repeat));
  }
});

async function followSettings(): Promise<void> {
  for await (const snapshot of view) {
    try {
      settings = parse(snapshot);
    } catch (error) {
      console.log(`keeping the last valid settings: ${String(error)}`);
    }
  }
}

followSettings().catch(() => undefined); // The error is logged, and /livez reports it.
server.listen(Number(process.argv[2]), "127.0.0.1");
await new Promise((resolve) => process.once("SIGINT", resolve).once("SIGTERM", resolve));
