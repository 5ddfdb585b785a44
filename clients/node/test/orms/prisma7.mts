// Prisma 7 with lease.fence, and with a lock's transaction. test/clients runs this file, and checks its types.
//
//   prisma7.mts POSTGRES, with an empty database
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { PrismaPg } from "@prisma/adapter-pg";
import { LockHeldError, MemoryClient, PawlError } from "pawlock";

import { check } from "./check.mts";
import { PrismaClient } from "./generated/client.mts";

const db = new PrismaClient({
  adapter: new PrismaPg({ connectionString: process.argv[2] }),
  transactionOptions: { maxWait: 120_000, timeout: 120_000 },
});
await check("postgres", {
  pool: (sql) => db.$queryRawUnsafe(sql),
  execute: (sql) => db.$queryRawUnsafe(sql),
  transact: (work, end) => db.$transaction((tx) => work((sql) => tx.$queryRawUnsafe(sql)).then(end)),
});

const client = new MemoryClient();
const lock = client.mutex("account/1");
await db.$executeRaw`CREATE TABLE account (id int PRIMARY KEY, balance int)`;
await db.account.create({ data: { id: 1, balance: 0 } });

// Each call reads what the one before it has written. This compiles only if tx has the client's models.
const balances: number[] = await Promise.all(Array.from({ length: 12 }, () => lock.transaction(db, "postgres", async (tx) => {
  // @ts-expect-error The schema has no such model.
  void tx.absent;
  const { balance } = await tx.account.findUniqueOrThrow({ where: { id: 1 } });
  return (await tx.account.update({ where: { id: 1 }, data: { balance: balance + 1 } })).balance;
})));
assert.equal(Math.max(...balances), 12);

const extended = db.$extends({ result: { account: { twice: { needs: { balance: true }, compute: ({ balance }) => 2 * balance } } } });
const twice: number = await lock.transaction(extended, "postgres", async (tx) => (await tx.account.findFirstOrThrow()).twice);
assert.equal(twice, 24);

await assert.rejects(db.$transaction((tx) => lock.transaction(tx, "postgres", () => {})), { name: "TypeError", message: /an open transaction/ });
await assert.rejects(extended.$transaction((tx) => lock.transaction(tx, "postgres", () => {})), { name: "TypeError", message: /an open transaction/ });
await assert.rejects(lock.transaction(db, "mysql", () => {}), { name: "TypeError", message: /only on PostgreSQL/ });

// The database defaults to SERIALIZABLE, and the work conflicts with a transaction that commits first.
const once = client.once("job", 3_600_000);
const entry = (id: number) => `INSERT INTO account SELECT ${id}, count(*) FROM account`;
await assert.rejects(once.transaction(db, "postgres", async (tx) => {
  await tx.$executeRawUnsafe(entry(2));
  await db.$executeRawUnsafe(entry(3));
}), (error) => !(error instanceof PawlError));
await once.transaction(db, "postgres", (tx) => tx.$executeRawUnsafe(entry(2)));
await assert.rejects(once.transaction(db, "postgres", () => {}), LockHeldError);

// A nested write is several statements, and Prisma does not stop it when another branch fails.
await db.$executeRaw`CREATE TABLE entry (id serial PRIMARY KEY, account_id int)`;
let nestedWrite: Promise<unknown> | undefined;
await assert.rejects(lock.transaction(db, "postgres", (tx) => {
  const missing = tx.account.findUniqueOrThrow({ where: { id: 99 } }).then();
  nestedWrite = tx.account.update({ where: { id: 1 }, data: { balance: 0, entries: { create: [{}] } } }).then();
  return Promise.all([missing, nestedWrite]);
}), { code: "P2025" });
await nestedWrite!.catch(() => {});
assert.equal(await db.entry.count(), 0);

// An earlier holder's transaction outlasts Prisma's time limit. The work still gets all of that limit.
const TIME_LIMIT_MS = 5000;
const limited = new PrismaClient({
  adapter: new PrismaPg({ connectionString: process.argv[2], max: 1, options: "-c default_transaction_isolation=read\\ committed" }),
  transactionOptions: { maxWait: 120_000, timeout: TIME_LIMIT_MS },
});
let waiter: Promise<unknown> | undefined;
await db.$transaction(async (tx) => {
  await tx.$executeRaw`UPDATE pawl_fence SET shared = shared`;
  waiter = lock.transaction(limited, "postgres", (tx) => tx.entry.create({ data: { accountId: 1 } }));
  await sleep(TIME_LIMIT_MS + 1000);
});
await waiter;
assert.equal(await db.entry.count(), 1);

await Promise.all([db.$disconnect(), limited.$disconnect()]);
