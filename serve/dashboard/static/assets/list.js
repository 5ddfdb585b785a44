// The table of the keys that are held.
import { html, useEffect, useRef, useState } from "./preact.js";
import { age, count, hostOf, Left, left, nameOf, span, Who } from "./claim.js";
import { link, visible } from "./live.js";

const rows = 100; // are drawn at once, so that the page stays quick with thousands of locks

export function List({ where, go, page, now, store }) {
	const [most, setMost] = useState(rows);
	const [order, setOrder] = useState("key");
	const { prefix = "", host } = where;
	useEffect(() => setMost(rows), [prefix, host]);

	const locks = page && page.locks.filter(c => c.key.startsWith(prefix) && (!host || hostOf(c) == host)).sort(orders[order]);
	return html`
		${host ? html`<p><a href="?">← All locks</a></p><h2 id="title" tabindex="-1">Held by <bdi>${visible(host)}</bdi></h2>`
			: html`<h2 id="title" tabindex="-1" class="unseen">Keys that are held</h2>`}
		<${Search} where=${where} go=${go} found=${locks && locks.length}/>
		<section class="card">
			${!locks ? html`<p class="empty">Asking the store…</p>`
				: !locks.length ? html`<p class="empty">${page.more ? "The part that was read has no such lock" : host ? `${visible(host)} holds nothing` : "Nobody holds a lock"}${prefix && ` whose key begins with “${visible(prefix)}”`}${store.prefixes && ", among the keys that you may see"}.</p>`
				: html`<${Table} locks=${locks.slice(0, most)} page=${page} now=${now} where=${where} order=${order} setOrder=${setOrder}/>`}
			${locks && locks.length > most && html`<p class="foot">
				The first ${most} <button type="button" onClick=${() => setMost(most + rows)}>Show ${rows} more</button>
			</p>`}
			${page && page.more && html`<p class="foot">The store has more locks than the server reads at once. Not all are here.</p>`}
			${locks && locks.length > 0 && !counted(page) && html`<p class="foot">These are too many to count who waits for each. The page of a key has its queue.</p>`}
		</section>
		<${Ended} store=${store}/>`;
}

const counted = page => page.locks.some(c => c.waiting >= 0);

const byKey = (a, b) => a.key < b.key ? -1 : a.key > b.key ? 1 : a.token - b.token;
const orders = {
	key: byKey,
	age: (a, b) => b.age_ms - a.age_ms || byKey(a, b),
	left: (a, b) => (a.left_ms < 0) - (b.left_ms < 0) || a.left_ms - b.left_ms || byKey(a, b),
	waiting: (a, b) => b.waiting - a.waiting || byKey(a, b),
};

function Table({ locks, page, now, where, order, setOrder }) {
	const waiters = counted(page);
	const head = (name, text, way) => html`<th role="columnheader" aria-sort=${order == name ? way : "none"}>
		<button type="button" onClick=${() => setOrder(name)}>${text}</button></th>`;
	return html`<table role="table" class="locks">
		<thead role="rowgroup"><tr role="row">
			${head("key", "Key", "ascending")}
			<th role="columnheader">Holder</th>
			${head("age", "Held for", "descending")}
			${head("left", "Lease left", "ascending")}
			<th role="columnheader">Token</th>
			${waiters && head("waiting", "Waiting", "descending")}
		</tr></thead>
		<tbody role="rowgroup">${locks.map(c => {
			const held = age(c, page, now);
			return html`<tr role="row" key=${c.holder + " " + c.key}>
				<td role="cell" class="key"><a href=${link({ prefix: where.prefix, key: c.key })} title=${visible(c.key)}><bdi>${visible(c.key)}</bdi></a></td>
				<td role="cell" class="client"><${Who} claim=${c}/></td>
				<td role="cell" class="age">${held != null && html`<span class="narrow">for </span>${span(held)}`}</td>
				<td role="cell" class="left"><${Left} claim=${c} ms=${left(c, page, now)}/></td>
				<td role="cell" class="token">${c.token > 0 && c.token}</td>
				${waiters && html`<td role="cell" class="waiting">${c.waiting > 0 && html`<${Next} claim=${c}/>`}</td>`}
			</tr>`;
		})}</tbody>
	</table>`;
}

// Next names the first who waits for a key, and counts the others.
function Next({ claim: { next, waiting } }) {
	return html`<span class="narrow">waiting: </span><bdi class="who">${next.split(" ")[0] || count(waiting, "client")}</bdi>${next && waiting > 1 && html`<span class="more"> and ${waiting - 1} more</span>`}`;
}

// Search puts the prefix into the URL when nobody has typed for a moment.
function Search({ where, go, found }) {
	const [text, setText] = useState("");
	const timer = useRef();
	useEffect(() => setText(where.prefix || ""), [where.prefix]);
	useEffect(() => () => clearTimeout(timer.current), []);
	const type = event => {
		const prefix = event.target.value;
		setText(prefix);
		clearTimeout(timer.current);
		timer.current = setTimeout(() => go({ ...where, prefix }, true), 150);
	};
	return html`<form class="search" role="search" onSubmit=${event => event.preventDefault()}>
		<label for="prefix">Keys that begin with</label>
		<input id="prefix" type="search" autocomplete="off" autocapitalize="off" spellcheck="false" value=${text} onInput=${type}/>
		<span class="soft">${found > 0 && count(found, "lock")}</span>
	</form>`;
}

const reasons = {
	expired: "let its lease run out",
	stolen: "lost it to another program",
	deleted: "lost it, because the store has forgotten it",
};

// Ended lists what ended otherwise than by a release, as far as this server has seen it.
function Ended({ store }) {
	const all = [...(store.lost || []), ...(store.forced || [])].sort((a, b) => a.ago_ms - b.ago_ms);
	const who = e => html`<bdi>${nameOf({ label: e.holder.slice(0, e.holder.lastIndexOf("/")), holder: e.holder })}</bdi>`;
	return all.length > 0 && html`<section class="card">
		<h3>Lost, or released by force</h3>
		<ul class="events">${all.map(e => html`<li>
			<span class="soft">${span(e.ago_ms)} ago</span>
			<a class="key" href=${link({ key: e.key })}><bdi>${visible(e.key)}</bdi></a>
			<span>${e.reason == "forced" ? html`<bdi>${e.by || "somebody"}</bdi> took it from ${who(e)}${e.why && html`: <bdi>${e.why}</bdi>`}` : html`${who(e)} ${reasons[e.reason] || `lost it: ${e.reason}`}`}</span>
		</li>`)}</ul>
		<p class="foot">Seen by this server in the last ${span(store.since_ms)}.</p>
	</section>`;
}
