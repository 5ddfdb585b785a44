// The orders of the list.

// The times of a claim vary from one scan to the next, so rows with nearly equal times would keep
// changing places. The list is therefore sorted by the times that each claim had when it was first
// seen. Only a renewal moves its end.
let known = new Map(); // by idOf: when the claim began and when it ends, in milliseconds after the first list
const idOf = c => `${c.token} ${c.holder} ${c.key}`;
const jitter = 1000;
let last; // the list that known was made from

// remember notes the times of a new list. The ages of known claims tell how much time has passed.
export function remember(claims) {
	if (!claims || claims == last) return;
	last = claims;
	const clocks = claims.filter(c => c.age_ms >= 0 && known.has(idOf(c))).map(c => known.get(idOf(c)).began + c.age_ms);
	const now = clocks.sort((a, b) => a - b)[clocks.length >> 1] ?? 0;
	known = new Map(claims.map(c => {
		const fresh = { began: now - c.age_ms, ends: now + c.left_ms };
		const { began, ends } = known.get(idOf(c)) ?? fresh;
		return [idOf(c), { began, ends: Math.abs(ends - fresh.ends) < jitter ? ends : fresh.ends }];
	}));
}

// earliest returns the first of the claims' times, in whole seconds. Without claims it sorts last.
const earliest = (claims, time) => claims.reduce((first, c) => Math.min(first, Math.round(known.get(idOf(c))[time] / 1000)), Number.MAX_VALUE);

// A job that has ended keeps its key locked, but is not a holder that anybody looks for.
const ranks = {
	key: () => 0,
	age: lock => earliest(lock.holders.filter(c => c.age_ms >= 0 && !c.done), "began"),
	left: lock => earliest(lock.holders.filter(c => c.left_ms >= 0), "ends"),
	waiting: lock => -lock.waiting,
};

export const orderOf = ({ sort }) => Object.hasOwn(ranks, sort) ? sort : "key";

// sorted returns the locks in an order. Equal ones are sorted by key.
export const sorted = (locks, order) => locks.map(lock => ({ ...lock, rank: ranks[order](lock) }))
	.sort((a, b) => a.rank - b.rank || (a.key < b.key ? -1 : 1));
