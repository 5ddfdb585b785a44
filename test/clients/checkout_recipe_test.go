package clients

import (
	"fmt"
	"testing"

	"github.com/pawlock/pawl/fence/fencesql"
)

// checkoutRequests follows the recipe. Each client has its own locks, as if those of the crashed server had expired.
const checkoutRequests = `
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { MemoryClient } from "pawlock";

const pool = new (createRequire(%q)("pg").Pool)({ connectionString: %q, max: 2 });
const locks = new MemoryClient();
const seats = async () => (await pool.query("SELECT checkout, held_until::text, sold FROM seat ORDER BY id")).rows;
const charges = [];
const charge = ({ idempotencyKey }) => void charges.push(idempotencyKey);

await reserveSeats(locks, pool, [1, 2], "ann");
const reserved = await seats();
await assert.rejects(reserveSeats(locks, pool, [2, 3], "bob"), /a seat is taken/);
await assert.rejects(payForSeats(locks, pool, [1, 2], "bob", charge), /not reserved/);
await assert.rejects(payForSeats(locks, pool, [1, 2], "ann", () => Promise.reject(new Error("declined"))), /declined/);

// The server crashes during the charge: its connection is gone, and it never releases its locks.
await new Promise((crashed) => void payForSeats(new MemoryClient(), pool, [1, 2], "ann", async (order) => {
  charge(order);
  await pool.query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND state = 'idle in transaction'");
  await new Promise(() => crashed());
}));
await assert.rejects(reserveSeats(locks, pool, [2, 3], "bob"), /a seat is taken/);
assert.deepEqual(await seats(), reserved);

const clicks = await Promise.allSettled([1, 2].map(() => payForSeats(locks, pool, [1, 2], "ann", charge)));
assert.deepEqual(clicks.map(({ status }) => status).sort(), ["fulfilled", "rejected"]);
assert.deepEqual(charges, ["ann", "ann"]); // that of the crash, and its one retry

await reserveSeats(locks, pool, [3], "bob");
await pool.query("UPDATE seat SET held_until = held_until - interval '11 minutes'");
await assert.rejects(payForSeats(locks, pool, [3], "bob", charge), /not reserved/);
await assert.rejects(reserveSeats(locks, pool, [1], "eve"), /a seat is taken/);
await reserveSeats(locks, pool, [3], "eve");
assert.deepEqual((await seats()).map(({ checkout, sold }) => [checkout, sold]), [["ann", true], ["ann", true], ["eve", false]]);
process.exit();
`

func TestTheCheckoutRecipeSellsEachSeatOnce(t *testing.T) {
	t.Parallel()
	db, source := onPostgres(t)
	_, err := db.Exec(fencesql.Migration(fencesql.PostgreSQL) + blocks(t, "guides/recipes.md", "sql", "CREATE TABLE seat")[0] +
		"INSERT INTO seat (id) VALUES (1), (2), (3)")
	must(t, err)

	// Only the time limits are longer than the printed ones, so that a slow machine reaches none.
	recipe := change(t, blocks(t, "guides/recipes.md", "js", "function onSeats")[0],
		"ttlMs: 5_000, maxHoldMs: 30_000", "ttlMs: 600_000, maxHoldMs: 600_000", "waitMs: 10_000", "waitMs: 600_000")
	output(t, nodeModule(t, recipe+fmt.Sprintf(checkoutRequests, npmPackage(t, "clients-orms", ""), source)))
}
