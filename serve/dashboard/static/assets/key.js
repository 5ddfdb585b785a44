// The page of one key: who holds it, who waits, and why it is stuck.
import { html, useEffect, useRef, useState } from "./preact.js";
import { Age, age, count, Fields, late, Left, left, modeOf, nameIn, nameOf, span, taken, Weight, Who } from "./claim.js";
import { ask, explain, link, visible } from "./live.js";
import { mayStillWork, Pause, whenGranted } from "./pause.js";

const rows = 100; // holders are drawn at once, and named in one request
const longestReason = 512; // in bytes

export function Key({ where, live, role, result, say }) {
	const { page, now, stale, problem } = live;
	const [dialog, open] = useState(null); // whether it forces, the holders that it was opened for, and its button
	const sending = result?.kind == "busy" && !dialog;
	const operator = role == "operator";
	const acts = operator && !stale && !sending;
	const asked = page ? page.holders.filter(hears).sort((a, b) => isAsked(a, page) - isAsked(b, page)) : [];
	const act = (force, holders) => event => open({ force, holders, opener: event.currentTarget });
	const close = () => {
		open(null);
		if (!dialog.opener.isConnected) document.getElementById("title").focus(); // the button has gone with its holder
	};
	return html`
		<p><a href=${link({ ...where, key: "" })}>← All locks</a></p>
		<h2 id="title" tabindex="-1" class="key"><bdi>${visible(where.key)}</bdi></h2>
		<p role="status" class="said ${result?.kind}">${result && html`<span class="soft">${new Date(result.at).toLocaleTimeString()}</span> ${result.text(page)}`}</p>
		${!stale && html`<${Pause} page=${page}/>`}
		${!page ? !problem && html`<section class="card"><p class="empty">Loading…</p></section>` : html`
			<div class="why">${(stale ? lastKnown(page) : why(page, now)).map(text => html`<p>${text}</p>`)}
				${acts && asked.length > 0 && html`<button type="button" onClick=${act(false, asked)}>${page.holders.length > 1 ? "Ask all for release" : "Ask for release"}</button>`}
				${role && !operator && page.holders.length > 0 && html`<p>Only an operator can ask for a release or force one, and you have the role ${role}.</p>`}
			</div>
			${page.holders.length + page.waiters.length > 0 && html`<section class="card">
				<${Queue} page=${page} now=${now} stale=${stale} act=${acts && act}/>
			</section>`}
			${page.notices.length > 0 && html`<section class="card"><${Notices} page=${page}/></section>`}`}
		${dialog && html`<${Dialog} name=${where.key} ...${dialog} live=${live} say=${say} close=${close}/>`}`;
}

// deaf reports whether the holder never renews, and so hears no notice.
const deaf = claim => claim.kind == "terraform" || claim.kind == "fleetlock";
const hears = claim => !claim.foreign && !deaf(claim) && !claim.done;

const isAsked = (claim, { notices }) => notices.some(n => !n.force && n.holder == claim.holder);

// hasNamesake reports whether the page shows the name for a holder other than this one, present or past.
const hasNamesake = (name, { holder }, page) => page?.holders.some(c => c.holder != holder && nameOf(c) == name)
	|| page?.notices.some(n => n.holder != holder && nameIn(n) == name);

// uniqueName returns a holder's name, and adds its token if the name alone is ambiguous.
function uniqueName(claim, page) {
	const name = nameOf(claim);
	return claim.token > 0 && hasNamesake(name, claim, page) ? `${name} (token ${claim.token})` : name;
}

const namesOf = (holders, page) => holders.length == 1 ? uniqueName(holders[0], page) : count(holders.length, "client");

// lastKnown stands in for why while the page has no news.
function lastKnown({ holders }) {
	return [`At the last update, ${holders.length ? namesOf(holders) : "nobody"} held this key.`, "Who holds it now is unknown."];
}

// kinds explains the claims that outlast their holders.
const kinds = {
	terraform: rest => `Terraform never renews its lock, so it may still be running or may have been killed. If it is no longer running, run terraform force-unlock. Otherwise the lock expires in ${rest} at the latest.`,
	fleetlock: rest => `This machine took the slot to reboot, and releases it when it is back up. It never renews. If it does not come back, force-release the slot, which otherwise expires in ${rest}.`,
	once: rest => `This job runs once per period, and has not reported finishing: it is still running, or has crashed. The key stays locked for another ${rest}, or longer if the job is still running then.`,
	"min-hold": rest => `The lock has a minimum hold time, and the command has not reported finishing: it is still running, or has crashed. Unless it is renewed, the lock expires in ${rest}.`,
};

// why says in plain words who keeps the key from those who wait.
function why(page, now) {
	const { holders, waiters: [first], waiting } = page;
	const queue = waiting > 1 ? `${waiting} clients are waiting` : "1 client is waiting";
	if (!holders.length && page.paused_ms) {
		return [`The store has no holder for this key. ${mayStillWork}`,
			`${waiting ? `${queue}. ` : ""}The key is granted ${whenGranted(page, now)}. Clients that arrived during the pause are not shown.`];
	}
	if (!holders.length) {
		return waiting ? ["Nobody holds this key at the moment.", `${queue}. The first one is being notified. If it has died, the next one gets its turn when that request expires.`]
			: ["Nobody holds this key, and nobody is in its queue.", page.last_token > 0 && `Its last token was ${page.last_token}.`];
	}
	// Of several holders, one that is in trouble tells more.
	const holder = holders.find(c => c.foreign || late(c, left(c, page, now))) || holders.find(c => !c.done) || holders[0];
	const name = uniqueName(holder, page), held = age(holder, page, now), rest = left(holder, page, now), many = holders.length > 1;
	const said = [many ? `${page.more ? "At least " : ""}${holders.length} ${holder.slots ? "clients" : "readers"} share this key.` : holder.done ? `The job run by ${name} has ended.` : `${name} ${held == null ? "holds this key" : `has held this key for ${span(held)}`}.`];
	if (holders[0].slots) said[0] += ` It is a semaphore, and ${modeOf(holders, page.more)} slots are taken.`;
	if (holder.foreign) {
		said.push("A program other than pawl created this lock, and can't be asked to release it." + (rest == null ? " The lock never expires. If that program has died, force-release the lock." : ""));
	} else if (holder.done) {
		said.push(`pawl does not know whether it succeeded. The key stays locked so that the job does not run twice. It can run again in ${span(rest)}.`);
	} else if (holder.kind) {
		said.push(kinds[holder.kind](span(rest)));
	} else if (late(holder, rest)) {
		said.push(`${many ? name : "It"} has not renewed its lease recently. It may be dead, paused or disconnected. Without a renewal, its lease expires in ${span(rest)}.`);
	} else {
		said.push((many ? "Their leases are valid, which does not prove that they are still running." : "Its lease is valid, which does not prove that it is still running.") + (waiting ? " If the work should be done by now, check on the holder, or ask for release." : ""));
	}
	if (!waiting) said.push("Nobody is in its queue." + (page.paused_ms ? " Clients that arrived during the pause are not shown." : ""));
	else if (!first) said.push(queue + ".");
	else if (holders[0].shared && !first.shared) said.push(`${queue}. ${nameOf(first)} is first and needs exclusive access, so it waits until no holders remain. Later requests can't overtake it.`);
	else said.push(`${queue}. ${waiting > 1 ? "The first one" : "It"} has waited for ${span(age(first, page, now))}.`);
	return said;
}

// Queue lists the holders, and then the waiters in order of arrival. The picture has the
// past on the left of now, and the lease on the right.
function Queue({ page, now, stale, act }) {
	const { holders, waiters, waiting } = page;
	const [most, setMost] = useState(rows);
	const past = Math.max(10000, ...(waiters.length ? waiters : holders).map(c => 1.15 * age(c, page, now)));
	const lease = Math.max(...holders.map(c => Math.max(c.ttl_ms, c.left_ms)));
	const row = (claim, place) => {
		const since = age(claim, page, now), rest = left(claim, page, now);
		return html`<tr role="row" key=${claim.holder} class=${place ? "waits" : claim.done ? "done" : late(claim, rest) ? "holds late" : "holds"}>
			<td role="cell" class="place">${place || (claim.done ? "ended" : stale ? "held" : "holds")}</td>
			<td role="cell" class="client"><${Who} claim=${claim}/><${Weight} claim=${claim}/>${isAsked(claim, page) && html`<span class="more asked">release requested</span>`}</td>
			<td aria-hidden="true" class="picture"><${Bar} past=${since == null ? 1 : since / past} rest=${place ? 0 : rest == null ? 1 : rest / lease}/></td>
			<td role="cell" class="age"><${Age} claim=${claim} ms=${since}/></td>
			<td role="cell" class="left">${!place && html`<span class="narrow">${claim.done ? "job " : "lease left: "}</span><${Left} claim=${claim} ms=${rest}/>`}</td>
			<td role="cell" class="token">${claim.token > 0 && claim.token}</td>
			${act && html`<td role="cell" class="do">${!place && html`
				${holders.length > 1 && hears(claim) && html`<button type="button" onClick=${act(false, [claim])}>Ask for release</button>`}
				<button type="button" class="danger" onClick=${act(true, [claim])}>Force release</button>`}</td>`}
		</tr>`;
	};
	return html`<table role="table" class="queue">
		<thead role="rowgroup"><tr role="row">
			<th role="columnheader">Place</th>
			<th role="columnheader">Client</th>
			<th aria-hidden="true" class="picture"><svg width="100%" height="20"><text x="70%" y="14">${stale ? "last update" : "now"}</text></svg></th>
			<th role="columnheader">For</th>
			<th role="columnheader">Lease left</th>
			<th role="columnheader">Token</th>
			${act && html`<th role="columnheader"><span class="unseen">Action</span></th>`}
		</tr></thead>
		<tbody role="rowgroup">${holders.slice(0, most).map(c => row(c))}${waiters.map((c, i) => row(c, i + 1))}</tbody>
	</table>
	${holders.length > most && html`<p class="foot">
		Showing the first ${most} of ${count(holders.length, "holder")} <button type="button" onClick=${() => setMost(most + rows)}>Show more holders</button>
	</p>`}
	${waiting > waiters.length && html`<p class="foot">and ${waiting - waiters.length} more waiting</p>`}`;
}

// Bar draws a claim from its beginning to now, and what is left of its lease. Both are
// parts of what there is room for.
function Bar({ past, rest }) {
	const long = 70 * Math.min(1, past);
	return html`<svg width="100%" height="28">
		<rect class="past" x="${70 - long}%" y="5" width="${long}%" height="18" rx="5"/>
		${rest > 0 && html`<rect class="rest" x="70%" y="6" width="${29 * Math.min(1, rest)}%" height="16" rx="5"/>`}
		<line class="now" x1="70%" x2="70%" y2="28"/>
	</svg>`;
}

function Notices({ page }) {
	const { notices, holders } = page;
	const who = n => {
		const holder = holders.find(c => c.holder == n.holder);
		if (holder) return html`<bdi>${uniqueName(holder, page)}</bdi>`;
		return html`<bdi>${nameIn(n)}</bdi>${holders.some(c => nameOf(c) == nameIn(n)) && " (a former holder)"}`;
	};
	return html`<h3>The latest request or forced release for each holder</h3><ul class="events">${notices.slice().reverse().map(n => html`<li>
		<span class="soft">${new Date(n.at).toLocaleTimeString()}</span>
		<span><bdi>${n.by}</bdi> ${n.force ? html`<b class="bad">took it by force</b> from ${who(n)}` : html`asked ${who(n)} for release`}${n.why && html`: <bdi>${n.why}</bdi>`}</span>
	</li>`)}</ul>
	<p class="foot">The store keeps each request that its holder has not heard yet, and the latest 16 other lines, usually for an hour. A new action replaces that holder's line.</p>`;
}

// Dialog asks holders for release, or forces one. The request names the holders that the dialog
// was opened for, so the store refuses it for any other, whatever happens to the key meanwhile.
function Dialog({ name: key, force, holders: wanted, live, say, close }) {
	const holders = wanted.slice(0, rows);
	const box = useRef();
	const [why, setWhy] = useState("");
	const [busy, setBusy] = useState(false);
	const [failed, fail] = useState("");
	useEffect(() => box.current.showModal(), []);

	const [holder] = holders, action = force ? "Force release" : "Ask for release";
	const obstacle = obstacleTo(holders, live) || tooLong(why);
	const type = ({ target }) => {
		target.setCustomValidity(target.value.trim() ? "" : "Give a reason that is more than spaces.");
		setWhy(target.value);
	};

	// The result also goes to the page, because the dialog may be closed before it comes.
	const send = async event => {
		event.preventDefault();
		if (busy || obstacle) return;
		const subject = html`<bdi class="key">${visible(key)}</bdi>`, names = page => html`<bdi>${namesOf(wanted, page)}</bdi>`;
		const request = html`${force ? "The forced release" : "The release request"} for ${subject}`;
		setBusy(true);
		fail("");
		say("busy", () => html`${request} was sent, and can't be cancelled. Waiting for the result…`);
		try {
			const { asked } = await (force ? ask("v1/force-release", { key, holder: holder.holder, why }) : ask("v1/ask", { key, holders: holders.map(c => c.holder), why }));
			const notified = page => wanted.length == 1 ? names(page) : asked == wanted.length ? html`Each of the ${names(page)}` : html`Of the ${names(page)}, only ${asked} could be asked. Each of those`;
			const partly = !force && asked < wanted.length;
			say(partly ? "partly" : "good", page => force ? html`Released by force. ${names(page)} no longer has ${subject}.`
				: html`Release requested. ${notified(page)} is notified at its next renewal of ${subject}.${partly && " If the others still hold the key then, ask again."}`);
			if (!box.current?.open) return;
			box.current.close();
			if (force) document.getElementById("title").focus(); // the button will go with the holder
		} catch (error) {
			const refused = error.status < 500;
			const text = error.code == "holder_changed" ? "The holder has changed. Nothing was done." : explain(error);
			say("failed", () => html`${request} ${refused ? "was refused" : "is not confirmed"}. ${text}`);
			fail(error.status ? text : `${text} The request may have been carried out.`);
			setBusy(false);
		}
	};
	return html`<dialog ref=${box} onClose=${close} aria-labelledby="question">
		<form onSubmit=${send} aria-busy=${busy}>
			<h2 id="question">${action}</h2>
			<dl>
				<dt>Key</dt><dd class="key"><bdi>${visible(key)}</bdi></dd>
				${holders.map(c => html`<dt>Holder</dt><dd><bdi>${nameOf(c)}</bdi><${Fields} label=${c.label}/></dd>`)}
				${holders.length == 1 && html`<dt>ID</dt><dd class="key">${holder.holder.slice(holder.holder.lastIndexOf("/") + 1)}</dd>`}
				${holders.length == 1 && holder.token > 0 && html`<dt>Token</dt><dd class="key">${holder.token}</dd>`}
			</dl>
			<p>${holder.done ? `This job has ended. If you release its key, it can run a second time ${whenGranted(live.page, live.now)}.`
				: force && holder.kind == "once" ? `This job runs once per period, and has not reported finishing. If you release its key, it can run a second time ${whenGranted(live.page, live.now)}. This run may keep working, and then only a fencing token stops its writes.`
				: deaf(holder) ? `${afterForce(holder, live)} This holder is never notified, so make sure that it has stopped.`
				: holder.foreign ? `${afterForce(holder, live)} This holder is never notified. If its program stores the same value for each holder, pawl can't tell this one from the next.`
				: force ? `${afterForce(holder, live)} This holder may keep working, and then only a fencing token stops its writes.${holder.shared ? "" : " If it is a job that runs once per period, that job can then run a second time."}`
				: `${holders.length > 1 ? "Each" : "The"} holder is notified at its next renewal, and decides when to release.`}
				${holders.length > 16 && " Most stores keep only 16 requests that their holders have not heard yet, and reject further ones. To reach every holder, run pawl request-release --wait."}</p>
			<label for="reason">Reason (shown to the holder)</label>
			<input id="reason" required autocomplete="off" readonly=${busy} value=${why} onInput=${type}/>
			<p role="alert" class=${busy ? "soft" : "bad"}>${busy ? "The request was sent, and can't be cancelled. Waiting for the result…" : obstacle || failed}</p>
			<div class="buttons">
				<button type="button" onClick=${() => box.current.close()}>${busy || failed ? "Close" : "Cancel"}</button>
				<button type="submit" class=${force ? "danger" : "main"} disabled=${busy || obstacle != ""}>${busy ? "Waiting…" : action}</button>
			</div>
		</form>
	</dialog>`;
}

// afterForce says who gets the key once holder has lost it.
function afterForce(holder, { page, now }) {
	const others = page?.holders.filter(c => c.holder != holder.holder) ?? [], first = page?.waiters[0];
	if (others.length == page?.holders.length) return ""; // it has gone already, so nothing follows

	const granted = `The next client in the queue gets the key ${whenGranted(page, now)}.`;
	if (!others.length) return page.waiting ? granted : `Nobody is in the queue. The next client that asks gets the key ${whenGranted(page, now)}.`;

	const named = others.slice(0, 3).map(c => uniqueName(c, page)).concat(others.length > 3 ? count(others.length - 3, "other") : []);
	const stillHold = `${new Intl.ListFormat("en").format(named)} still ${others.length > 1 ? "hold" : "holds"}`;
	if (!first) return `${stillHold} the key.`;

	const hasRoom = first.shared && (!first.slots || taken([...others, first]) <= first.slots);
	return hasRoom ? granted : `${nameOf(first)} is next in the queue, but keeps waiting, because ${stillHold} the key.`;
}

// tooLong says why the server would refuse a reason, or returns "".
function tooLong(reason) {
	const bytes = new TextEncoder().encode(reason).length;
	return bytes > longestReason ? `The reason has ${bytes} bytes: at most ${longestReason} are allowed.` : "";
}

// obstacleTo says why no release of these holders is on offer, or returns "".
function obstacleTo(holders, { page, stale, problem }) {
	if (!page) return problem;
	if (stale) return `${problem} Who holds the key now is unknown.`;
	if (holders.some(named => page.holders.some(c => c.holder == named.holder))) return "";
	const gone = holders.length == 1 ? "This one no longer has the key." : "None of these has the key any more.";
	return page.holders.length ? `The holder has changed. ${gone}` : "The holder has gone, and nobody holds the key.";
}
