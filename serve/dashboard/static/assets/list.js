// The table of the keys that are held.
import { html, useEffect, useLayoutEffect, useRef, useState } from "./preact.js";
import { Age, age, count, hostOf, late, Left, left, modeOf, nameIn, nameOf, span, Weight, Who } from "./claim.js";
import { link, read, useLive, visible } from "./live.js";
import { orderOf, remember, sorted } from "./order.js";
import { mayStillWork, Pause } from "./pause.js";

const rows = 100; // locks are drawn at once, so that the page stays quick with thousands of them
const holdersShown = 5; // of one lock; its own page has the others
const listedHolders = 1000; // Redis lists no more of one lock

// Where the reader was when they opened a lock: the list's address, its number of rows, the scroll position and the key.
// The tab's storage keeps it across a reload, unless the browser forbids that.
const placeName = "place in " + location.pathname;
let place = null;
try { place = JSON.parse(sessionStorage.getItem(placeName)); } catch {}

function setPlace(to) {
	place = to;
	try { sessionStorage.setItem(placeName, JSON.stringify(to)); } catch {}
}

// useSearch completes the list of all locks for a search. If that list is incomplete, the server
// also scans the whole store for the keys that begin with the text.
export function useSearch(all, where, paused) {
	const prefix = searchOf(where);
	const found = useLive(prefix && all.page?.more ? { prefix } : null, paused);
	if (!found.page) return found.problem && !all.problem ? { ...all, problem: found.problem, status: found.status } : all;

	const since = found.page.at - all.page.at;
	const others = all.page.locks.filter(c => !c.key.startsWith(prefix)).map(c => ({
		...c, // the durations of a page count from one moment
		age_ms: c.age_ms < 0 ? -1 : Math.max(0, c.age_ms + since),
		left_ms: c.left_ms < 0 ? -1 : Math.max(0, c.left_ms - since),
	}));
	const older = others.some(c => matches(c.key, prefix)) && all.updated < found.updated ? all : found;
	return {
		...older, stale: older.stale || found.stale, problem: older.problem || found.problem,
		page: { ...found.page, locks: [...found.page.locks, ...others], more: true, searched: !found.page.more },
	};
}

const searchOf = ({ prefix = "" }) => prefix.trim(); // pasted text often has a space at its end
const matches = (key, text) => key.toLowerCase().includes(text.toLowerCase());

export function List({ where, go, live: { page, now, stale, problem }, store }) {
	const address = link({ prefix: where.prefix, sort: where.sort, host: where.host });
	const [returning] = useState(place?.address == address ? place : null);
	const [most, setMost] = useState(returning?.most ?? rows);
	const order = orderOf(where), setOrder = sort => go({ ...where, sort: sort == "key" ? "" : sort }, true);
	const prefix = searchOf(where), host = where.host;
	useEffect(() => () => setMost(rows), [prefix, host]);
	useLayoutEffect(() => {
		if (!page || !returning || place != returning) return;
		setPlace(null);
		[...document.links].find(a => new URL(a.href).searchParams.get("key") == returning.key)?.focus({ preventScroll: true });
		scrollTo(0, returning.scroll);
	}, [page]);
	const leave = key => setPlace({ address, most, scroll: scrollY, key });

	remember(page?.locks);
	const locks = page && sorted(locksOf(page.locks, prefix, host), order);
	const holds = stale ? "held" : "holds";
	const queues = !host && page?.queues?.filter(c => matches(c.key, prefix)) || [];
	return html`
		${host ? html`<p><a href=${link({ sort: where.sort })}>← All locks</a></p><h2 id="title" tabindex="-1">Held by <bdi>${visible(host)}</bdi></h2>`
			: html`<h2 id="title" tabindex="-1" class="unseen">Held locks</h2>`}
		<${Search} where=${where} go=${go} found=${locks && locks.length}/>
		${!stale && html`<${Pause} page=${page}/>`}
		${(locks || !problem) && html`<section class="card">
			${!locks ? html`<p class="empty">Loading…</p>`
				: !locks.length ? html`<p class="empty">${page.more ? "This partial list has no lock" : page.paused_ms ? "The store has no holder for any lock" : host ? `${visible(host)} ${holds} no lock` : `Nobody ${holds} a lock`}${prefix && ` whose key contains “${visible(prefix)}”`}${store.prefixes && ", among the keys that you have access to"}. ${page.paused_ms ? mayStillWork : ""}</p>`
				: html`<${Table} locks=${locks.slice(0, most)} page=${page} now=${now} where=${where} order=${order} setOrder=${setOrder} leave=${leave}/>`}
			${locks && locks.length > most && html`<p class="foot">
				Showing the first ${most} <button type="button" onClick=${() => setMost(most + rows)}>Show ${rows} more</button>
			</p>`}
			${page && page.more && html`<p class="foot">This list is incomplete, because the store has more locks than the server reads in one scan. ${page.searched ? `It has every key that begins with exactly “${visible(prefix)}”.` : "To search the whole store, type the beginning of a key."}</p>`}
		</section>`}
		${queues.length > 0 && html`<${Queues} queues=${queues} where=${where}/>`}
		<${Ended} store=${store}/>`;
}

// Queues lists the keys that have only waiters, because the store is paused.
function Queues({ queues, where }) {
	return html`<section class="card">
		<h3>Keys that have waiters, but no holder in the store</h3>
		<ul class="events">${queues.slice(0, rows).map(c => html`<li>
			<span class="soft">${c.waiting} waiting</span>
			<a class="key" href=${link({ prefix: where.prefix, sort: where.sort, key: c.key })}><bdi>${visible(c.key)}</bdi></a>
			<span>first: <bdi>${nameOf(c)}</bdi></span>
		</li>`)}</ul>
		${queues.length > rows && html`<p class="foot">and ${count(queues.length - rows, "more key")}</p>`}
	</section>`;
}

// locksOf groups claims by key. The mode is that of all holders, also if only those of a host are shown.
function locksOf(claims, prefix, host) {
	const byKey = new Map();
	for (const c of claims) {
		if (matches(c.key, prefix)) (byKey.get(c.key) || byKey.set(c.key, []).get(c.key)).push(c);
	}
	return [...byKey].map(([key, all]) => {
		const holders = all.filter(c => !host || hostOf(c) == host);
		return { key, all, holders, waiting: all[0].waiting, next: all[0].next };
	}).filter(lock => lock.holders.length);
}

function Table({ locks, page, now, where, order, setOrder, leave }) {
	const head = (name, text, way) => html`<th role="columnheader" aria-sort=${order == name ? way : "none"}>
		<button type="button" onClick=${() => setOrder(name)}>${text}</button></th>`;
	return html`<table role="table" class="locks">
		<thead role="rowgroup"><tr role="row">
			${head("key", "Key", "ascending")}
			<th role="columnheader">Mode</th>
			<th role="columnheader">Holder</th>
			${head("age", "Held for", "descending")}
			${head("left", "Lease left", "ascending")}
			<th role="columnheader" class="token">Token</th>
			${head("waiting", "Waiting", "descending")}
		</tr></thead>
		${locks.map(lock => html`<${Lock} key=${lock.key} lock=${lock} page=${page} now=${now} where=${where} leave=${leave}/>`)}
	</table>`;
}

// Lock has a row for each holder of a key. The key, its mode and its waiters stand once.
function Lock({ lock, page, now, where, leave }) {
	const inTrouble = c => late(c, left(c, page, now));
	const chosen = [...lock.holders].sort((a, b) => inTrouble(b) - inTrouble(a)).slice(0, holdersShown);
	const shown = lock.holders.filter(c => chosen.includes(c)), hidden = lock.holders.length - shown.length;
	const weighted = lock.all.some(c => c.weight > 1);
	const height = shown.length + (hidden > 0), to = link({ prefix: where.prefix, sort: where.sort, key: lock.key });
	return html`<tbody role="rowgroup">
		${shown.map((c, i) => {
			const held = age(c, page, now);
			return html`<tr role="row" key=${c.holder}>
				${i == 0 && html`
					<td role="cell" rowspan=${height} class="key"><a href=${to} onClick=${() => leave(lock.key)} title=${visible(lock.key)}><bdi>${visible(lock.key)}</bdi></a></td>
					<td role="cell" rowspan=${height} class="mode">${modeOf(lock.all, lock.all.length >= listedHolders)}</td>`}
				<td role="cell" class="client"><${Who} claim=${c}/>${weighted && html`<${Weight} claim=${c}/>`}</td>
				<td role="cell" class="age"><${Age} claim=${c} ms=${held}/></td>
				<td role="cell" class="left"><${Left} claim=${c} ms=${left(c, page, now)}/></td>
				<td role="cell" class="token">${c.token > 0 && c.token}</td>
				${i == 0 && html`<td role="cell" rowspan=${height} class="waiting">${lock.waiting > 0 && html`<${Next} lock=${lock}/>`}</td>`}
			</tr>`;
		})}
		${hidden > 0 && html`<tr role="row"><td role="cell" colspan="4" class="others"><a href=${to} onClick=${() => leave(lock.key)}>and ${count(hidden, "more holder")}</a></td></tr>`}
	</tbody>`;
}

// Next names the first who waits for a key, and counts the others.
function Next({ lock: { next, waiting } }) {
	return html`<span class="narrow">waiting: </span><bdi class="who">${next ? nameOf({ label: next }) : count(waiting, "client")}</bdi>${next && waiting > 1 && html`<span class="more"> and ${waiting - 1} more</span>`}`;
}

// Search puts the prefix into the URL when nobody has typed for a moment.
function Search({ where, go, found }) {
	const [text, setText] = useState("");
	const timer = useRef();
	const searched = useRef(); // what this field has just put into the URL; more may have been typed since
	useLayoutEffect(() => {
		const prefix = where.prefix || "";
		if (prefix !== searched.current) setText(prefix);
		searched.current = undefined;
	}, [where.prefix]);
	useEffect(() => () => clearTimeout(timer.current), []);
	const type = event => {
		const prefix = event.target.value;
		setText(prefix);
		clearTimeout(timer.current);
		timer.current = setTimeout(() => {
			if (prefix !== (where.prefix || "")) searched.current = prefix;
			go({ ...read(), prefix }, true);
		}, 150);
	};
	return html`<form class="search" role="search" onSubmit=${event => event.preventDefault()}>
		<label for="prefix">Search keys</label>
		<input id="prefix" type="search" autocomplete="off" autocapitalize="off" spellcheck="false" value=${text} onInput=${type}/>
		<span class="soft">${found > 0 && count(found, "lock")}</span>
	</form>`;
}

const reasons = {
	expired: "let its lease expire",
	stolen: "lost it to another program",
	deleted: "lost it, because the store no longer has it",
};

// Ended lists what ended otherwise than by a release, as far as this server has seen it.
function Ended({ store }) {
	const all = [...(store.lost || []), ...(store.forced || [])].sort((a, b) => a.ago_ms - b.ago_ms);
	const who = e => html`<bdi>${nameIn(e)}</bdi>`;
	return all.length > 0 && html`<section class="card">
		<h3>Only what this server saw: losses of its HTTP holders, releases forced through it, and expired leases</h3>
		<ul class="events">${all.map(e => html`<li>
			<span class="soft">${span(e.ago_ms + performance.now() - store.at)} ago</span>
			<a class="key" href=${link({ key: e.key })}><bdi>${visible(e.key)}</bdi></a>
			<span>${e.reason == "forced" ? html`<bdi>${e.by || "somebody"}</bdi> took it from ${who(e)}${e.why && html`: <bdi>${e.why}</bdi>`}` : html`${who(e)} ${reasons[e.reason] || `lost it: ${e.reason}`}`}</span>
		</li>`)}</ul>
		<p class="foot">It has run for ${span(store.since_ms)}. Other clients' locks are missing here if the store lost them in a restart, or if the CLI or another server forced them.</p>
	</section>`;
}
