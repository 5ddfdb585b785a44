package clients

import (
	"fmt"
	"os"
	"regexp"
	"testing"

	"github.com/pawlock/pawl/fence/fencesql"
)

// checkoutRequests follows the recipe. Its provider charges once for each idempotency key, and repeats a decline.
const checkoutRequests = `
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { MemoryClient } from "pawlock";

const pool = new (createRequire(%q)("pg").Pool)({ connectionString: %q, max: 2 });
const locks = new MemoryClient();
const seats = async () => (await pool.query("SELECT checkout, held_until::text, payment, sold FROM seat ORDER BY id")).rows;
const expire = () => pool.query("UPDATE seat SET held_until = held_until - interval '11 minutes'");
const cardOfKey = new Map();
const charged = () => [...cardOfKey.values()].filter((card) => card !== "empty");
function charge({ idempotencyKey, card }) {
  if (!cardOfKey.has(idempotencyKey)) cardOfKey.set(idempotencyKey, card);
  if (cardOfKey.get(idempotencyKey) === "empty") throw Object.assign(new Error("declined"), { code: "card_declined" });
}
function chargeAndTimeOut(order) {
  charge(order);
  throw new Error("timed out");
}

await reserveSeats(locks, pool, [1, 2], "ann");
await reserveSeats(locks, pool, [1, 2], "ann"); // as after a lost response
const reserved = await seats();
await assert.rejects(reserveSeats(locks, pool, [2, 3], "bob"), /a seat is taken/);
await assert.rejects(payForSeats(locks, pool, [1, 2], "bob", "bob's", charge), /not reserved/);
await assert.rejects(payForSeats(locks, pool, [1, 2], "ann", "empty", charge), /declined/);
assert.deepEqual(await seats(), reserved);

// The next card is charged, but the response is lost. The seats stay hers, and a third card pays nothing.
await assert.rejects(payForSeats(locks, pool, [1, 2], "ann", "second", chargeAndTimeOut), /timed out/);
await expire();
await assert.rejects(reserveSeats(locks, pool, [2, 3], "bob"), /a seat is taken/);
await Promise.all([1, 2].map(() => payForSeats(locks, pool, [1, 2], "ann", "third", charge)));
await payForSeats(locks, pool, [1, 2], "ann", "third", assert.fail);
assert.deepEqual(charged(), ["second"]);

await reserveSeats(locks, pool, [3], "ann");
await assert.rejects(payForSeats(locks, pool, [2, 3], "ann", "third", charge), /another payment/);
await expire();
await assert.rejects(payForSeats(locks, pool, [3], "ann", "third", charge), /not reserved/);
await assert.rejects(reserveSeats(locks, pool, [1], "eve"), /a seat is taken/);
await reserveSeats(locks, pool, [3], "eve");

// The server crashes during the charge, which holds no lock, and the customer never retries.
await new Promise((crashed) => void payForSeats(locks, pool, [3], "eve", "eve's", (order) => {
  charge(order);
  return new Promise(() => crashed());
}));
assert.equal(await locks.mutex("seat/3").locked(), false);
for (const intent of (await pool.query(%q)).rows) await finishPayment(pool, intent, charge);

assert.deepEqual(charged(), ["second", "eve's"]);
assert.deepEqual((await seats()).map(({ checkout, sold }) => [checkout, sold]), [["ann", true], ["ann", true], ["eve", true]]);
process.exit();
`

func TestTheCheckoutRecipeSellsEachSeatOnce(t *testing.T) {
	t.Parallel()
	db, source := onPostgres(t)
	_, err := db.Exec(fencesql.Migration(fencesql.PostgreSQL) + blocks(t, "guides/recipes.md", "sql", "CREATE TABLE seat")[0] +
		"INSERT INTO seat (id) VALUES (1), (2), (3)")
	must(t, err)

	// Only the time limits are longer than the printed ones, so that a slow machine reaches none.
	recipe := change(t, blocks(t, "guides/recipes.md", "js", "import { randomUUID }")[0],
		"maxHoldMs: 30_000", "ttlMs: 600_000, maxHoldMs: 600_000", "waitMs: 10_000", "waitMs: 600_000")
	page, err := os.ReadFile("../../docs/guides/recipes.md")
	must(t, err)
	unfinished := regexp.MustCompile("SELECT DISTINCT payment[^`]*").Find(page)
	output(t, nodeModule(t, recipe+fmt.Sprintf(checkoutRequests, npmPackage(t, "clients-orms", ""), source, unfinished)))
}
