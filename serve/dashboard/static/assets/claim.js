// How a claim looks: its holder, its age, and what is left of its lease.
import { html } from "./preact.js";
import { link, read, visible } from "./live.js";

// span writes a duration as people say it.
export function span(ms) {
	const s = Math.max(0, Math.ceil(ms / 1000)), min = Math.floor(s / 60), h = Math.floor(min / 60);
	if (s < 100) return `${s} s`;
	if (min < 100) return `${min} min`;
	if (h < 48) return `${h} h ${min % 60} min`;
	return `${count(Math.floor(h / 24), "day")}`;
}

// count writes "1 lock" or "3,000 locks".
export const count = (n, noun) => `${n.toLocaleString("en")} ${noun}${n == 1 ? "" : "s"}`;

// age returns for how long a claim has held or waited, and left how long it has until its
// lease ends: null if the store does not know, or it never does. The server sends
// durations, and the browser counts from when they came.
export const age = (claim, page, now) => claim.age_ms < 0 ? null : claim.age_ms + now - page.at;
export const left = (claim, page, now) => claim.left_ms < 0 ? null : claim.left_ms - now + page.at;

// late reports whether a lease was not renewed in time. A holder renews after a third of
// the TTL, so it has missed that twice when less than a third is left. A claim that is done
// or has a kind is not expected to renew.
export const late = (claim, ms) => !claim.kind && !claim.done && ms != null && ms < claim.ttl_ms / 3;

// modeOf says how the holders of one key share it: "exclusive", "2 of 3" or "2 readers".
export function modeOf(holders, partial) {
	const slots = Math.max(...new Set(holders.map(c => c.slots || 0))), least = partial ? "at least " : "";
	if (slots) return `${least}${taken(holders).toLocaleString("en")} of ${slots.toLocaleString("en")}`;
	return holders.some(c => c.shared) ? least + count(holders.length, "reader") : "exclusive";
}

export const taken = holders => holders.reduce((sum, c) => sum + (c.weight || 1), 0);

// nameOf returns a label without the fields that the CLI adds to it.
export function nameOf(claim) {
	const label = visible(claim.label || claim.holder);
	return fieldsOf(label).length ? label.split(" ")[0] : label;
}
export const nameIn = ({ holder }) => nameOf({ label: holder.slice(0, holder.lastIndexOf("/")), holder });
export const hostOf = claim => (/^(?:[^@]*@)?([^@]+):\d+$/.exec(nameOf(claim).split(" ")[0]) || [])[1];

// fieldsOf returns what follows the first word of a label, as pairs of a name and a value. The CLI
// writes name=value, and quotes a value as Go does. Any other label has no fields.
function fieldsOf(label) {
	const rest = label.replace(/^[^ ]*/, "");
	const found = [...rest.matchAll(/ ([\w.-]+)=(?:"((?:[^"\\]|\\.)*)"|([^ "]+))/gy)];
	const wellFormed = /^[^ ]+:\d+ /.test(label) && found.map(match => match[0]).join("") == rest;
	if (!wellFormed) return [];
	return found.map(([, name, quoted, bare]) => [name, bare ?? visible(unescaped(quoted))]);
}

const escapes = { a: "\x07", b: "\b", f: "\f", n: "\n", r: "\r", t: "\t", v: "\v", '"': '"', "\\": "\\" };
const unescaped = text => text.replace(/\\(x[0-7][\da-f]|u[\da-f]{4}|U00(?:0[\da-f]|10)[\da-f]{4}|.)/g,
	(all, code) => code.length > 1 ? String.fromCodePoint(parseInt(code.slice(1), 16)) : escapes[code] ?? all);

// Fields shows the rest of a label, with the reason first, because the list has room for two lines.
export function Fields({ label }) {
	const fields = fieldsOf(label).sort(([a], [b]) => (b == "reason") - (a == "reason"));
	return fields.length > 0 && html`<span class="more">${fields.map(([name, value]) => html`<span class="field">${name}: <bdi>${value}</bdi></span>`)}</span>`;
}

// Who names a client. Its host is a link to all that the host holds.
export function Who({ claim }) {
	const name = nameOf(claim), host = hostOf(claim), at = host ? name.split(" ")[0].lastIndexOf(host + ":") : 0;
	return html`<bdi class="who" title=${name}>${host
		? html`${name.slice(0, at)}<a href=${link({ host, sort: read().sort })} title="Locks held by ${host}">${host}</a>${name.slice(at + host.length)}`
		: name}</bdi>${claim.foreign ? html`<span class="more">not a pawl lock</span>` : html`<${Fields} label=${claim.label}/>`}`;
}

// Weight says how many of a semaphore's slots a claim takes, or waits for.
export const Weight = ({ claim }) => claim.weight > 0 && html`<span class="more weight">weight ${claim.weight.toLocaleString("en")}</span>`;

// Age says for how long a claim has been there. Of a job that has ended, that is when it began.
export function Age({ claim, ms }) {
	if (ms == null) return null;
	return claim.done ? `began ${span(ms)} ago` : html`<span class="narrow">for </span>${span(ms)}`;
}

// Left draws what is left of a lease.
export function Left({ claim, ms }) {
	if (ms == null) return html`<span class="soft">no expiry</span>`;
	if (ms <= 0 && (claim.kind || claim.done)) return html`<span class="soft">ended</span>`;
	if (claim.done) return html`<span class="done">has ended<span class="more">can run again in ${span(ms)}</span></span>`;
	if (ms <= 0) return html`<b class="bad">expired</b>`;
	return html`<span class=${late(claim, ms) ? "lease late" : "lease"}>
		<svg width="56" height="8" aria-hidden="true"><rect class="rail" width="56" height="8" rx="4"/><rect width=${56 * Math.min(1, ms / (claim.ttl_ms || ms))} height="8" rx="4"/></svg>
		${span(ms)}
	</span>`;
}
