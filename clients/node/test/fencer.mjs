// Guards transactions for test/clients. fence_test.go there describes the orders.
import { createRequire } from "node:module";
import { argv, stdin, stdout } from "node:process";
import { createInterface } from "node:readline";

import { Client, fenceTable } from "pawlock";

const [server, name, dialect, source] = argv.slice(2);
const [client, driver] = [new Client(server), createRequire(import.meta.url)(name)];
const db = await {
  postgres: () => new driver.Pool({ connectionString: source }).connect(),
  mysql: () => driver.createConnection(source),
  sqlite: () => new driver.DatabaseSync(source),
}[dialect]();
const execute = (sql) => (db.exec ? db.exec(sql) : (db.promise?.() ?? db).query(sql));
await execute(fenceTable(dialect));

let number = 0;
const lines = createInterface({ input: stdin })[Symbol.asyncIterator]();
for await (const line of lines) {
  const { handle, resource, autocommit, snapshot } = JSON.parse(line);
  const connection = number % 2 && !db.exec ? execute : db;
  if (!autocommit) await execute("BEGIN");
  if (snapshot) {
    await execute("SELECT * FROM pawl_fence");
    stdout.write("has read\n");
    await lines.next();
  }
  const error = await client.resume(handle).then(async (lease) => {
    try {
      await lease.fence(connection, dialect, resource);
    } finally {
      await lease.detach(); // The next order may have the same handle.
    }
  }).catch((error) => error);
  if (!autocommit) await execute("COMMIT");
  stdout.write(`<${number++}> ${error ?? "accepted"}\n`);
}
