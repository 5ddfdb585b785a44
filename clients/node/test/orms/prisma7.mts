// Fences a Prisma 7 transaction. test/clients runs this file, and checks its types.
//
//   prisma7.mts POSTGRES, with an empty database
import { PrismaPg } from "@prisma/adapter-pg";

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
}).finally(() => db.$disconnect());
