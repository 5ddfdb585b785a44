// The state of the page: its URL, its data, and how old they are.
import { useEffect, useRef, useState } from "./preact.js";

// The URL says what the page shows: ?prefix=, ?host= or ?key=, and ?sort=. All addresses are
// relative, so that the page works under any path.
export const read = () => Object.fromEntries(new URLSearchParams(location.search));
export const link = where => "?" + new URLSearchParams(Object.entries(where).filter(([, value]) => value));

// visible spells out the characters that turn the text around them, break its line or hide in
// it. Joiners stay: emoji and several scripts need them.
export const visible = text => text.replace(/(?![\t\n\u200c\u200d\u{e0020}-\u{e007f}])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu,
	sign => `<U+${sign.codePointAt(0).toString(16).toUpperCase().padStart(4, "0")}>`);

// parse reads an answer. Keys and holders stay as they are, because the page sends them back.
const words = new Set(["label", "next", "by", "why", "error"]);
const parse = text => JSON.parse(text, (name, value) => words.has(name) ? visible(value) : value);

// With this header, a refused login comes back as status 401, and not as the browser's own prompt.
const headers = { "X-Requested-With": "XMLHttpRequest" };

// fetch refuses an address with a password, which a relative one inherits if the page was opened with one.
const absolute = url => new URL(url, location.origin + location.pathname);

// refusal returns the error of a response. It has the server's own words.
async function refusal(answer) {
	const json = await answer.text().then(parse).catch(() => ({}));
	return Object.assign(new Error(json.error || `the server responded with status ${answer.status}`), { status: answer.status, code: json.code });
}

// ask sends a request, a POST if there is a body. An error has no status if no response came.
export async function ask(url, body) {
	const post = body && { method: "POST", headers: { ...headers, "Content-Type": "application/json" }, body: JSON.stringify(body) };
	const answer = await fetch(absolute(url), { headers, signal: AbortSignal.timeout(30000), ...post });
	if (!answer.ok) throw await refusal(answer);
	return parse(await answer.text());
}

// explain writes an error as sentences. It leaves out the operation and the key, which the page shows.
export function explain(error) {
	if (!error.status) return "No connection to the server.";
	if (error.status == 401) return "Your login is no longer valid.";
	const text = error.message.replace(/^(list|inspect|force-release|request release of)( "([^"\\]|\\.)*")?: /, "").replace(/^why /, "the reason ");
	return text[0].toUpperCase() + text.slice(1).replace(/\.?$/, ".");
}

// events yields the name and the data of each server-sent event. EventSource would hide the status
// of a refusal.
async function* events(url, signal) {
	const answer = await fetch(absolute(url), { headers, signal });
	if (!answer.ok) throw await refusal(answer);
	const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
	let name, line = "";
	for (let chunk; !(chunk = await reader.read()).done;) {
		const parts = chunk.value.split("\n"), rest = parts.pop();
		for (const part of parts) {
			line += part;
			if (line.startsWith("event: ")) name = line.slice("event: ".length);
			if (line.startsWith("data: ")) yield [name, parse(line.slice("data: ".length))];
			line = "";
		}
		line += rest;
	}
}

// listen and poll call hear with each new state, and fail while there is none. They return
// a function that ends them. A stream also says when the state is still the same.
function listen(url, hear, fail, same) {
	const end = new AbortController();
	let retry;
	const open = async () => {
		let pause = 2000;
		try {
			let heard = false;
			for await (const [name, data] of events(url, end.signal)) {
				if (end.signal.aborted) return;
				heard = true;
				if (name == "locks") hear(data);
				if (name == "same") same(data);
				if (name == "problem") fail({ status: 502, message: data.error });
			}
			// The server ends a stream when the user's permissions change. The next response says how.
			if (heard) pause = 200;
			else fail({});
		} catch (error) {
			end.signal.aborted || fail(error);
		}
		if (!end.signal.aborted) retry = setTimeout(open, pause);
	};
	open();
	return () => { clearTimeout(retry); end.abort(); };
}

function poll(url, hear, fail) {
	let timer, over = false;
	const next = async () => {
		try {
			const state = await ask(url);
			over || hear(state);
		} catch (error) {
			over || fail(error);
		}
		if (!over) timer = setTimeout(next, 1000);
	};
	next();
	return () => { over = true; clearTimeout(timer); };
}

// Leases count down for this many milliseconds after the last news, and then stand still: a lease
// that was renewed unseen must not look expired.
const countdown = 3000;

// useLive follows one key, the list of the keys with a prefix, or nothing if what is null. It returns
//
//	page     the newest state, or null
//	stale    whether that is only the last known state
//	updated  when it was last confirmed, by the wall clock
//	now      the time for which to draw it, by performance.now
//	problem  why there is no news, or ""
//	status   the HTTP status of that problem, if it has one
//
// A hidden page asks for nothing, because a browser has six connections to a server for all its
// tabs. Neither does a paused one, unless a click led to something that was not there yet.
export function useLive(what, paused) {
	const [got, setGot] = useState({}); // the url, with its page and its error
	const hidden = useHidden();
	const known = useRef(0), updated = useRef(0), opened = useRef(0);
	const url = what && (what.key ? "v1/lock" : "v1/events") + link(what);
	const { page = null, error } = got.url == url ? got : {};

	useEffect(() => {
		if (!url || hidden || paused && page) return;
		opened.current = performance.now();
		const same = ({ age_ms = 0 }) => {
			known.current = performance.now() - age_ms;
			updated.current = Date.now() - age_ms;
		};
		const stop = (what.key ? poll : listen)(url, state => {
			same(state);
			setGot({ url, page: { ...state, at: known.current } });
			if (paused) stop();
		}, error => {
			const forbidden = error.status == 401 || error.status == 403;
			setGot(old => ({ url, error, page: old.url == url && !forbidden ? old.page : null }));
			if (error.status == 401) stop(); // the server would log each retry as a refused login
		}, same);
		return () => { stop(); opened.current = Infinity; };
	}, [url, paused, hidden]);

	// Only the wall clock is sure to run while the machine sleeps.
	const silence = Math.max(performance.now() - known.current, Date.now() - updated.current);
	const overdue = page != null && silence > patience(page);
	const stale = page != null && (paused || error != null || overdue);
	const waited = performance.now() - opened.current;
	const slow = url && (page ? overdue && !paused && waited > countdown : waited > 10000);
	return {
		page, stale, updated: updated.current, status: error?.status,
		now: known.current + (stale ? 0 : Math.min(silence, countdown)),
		problem: error ? explain(error).replace(/(, and nothing was done)?\. Try again\.$/, ".") : slow ? "The store or the server is slow to respond." : "",
	};
}

// patience returns for how many milliseconds a page counts as current without news. The page of a
// key calls leases valid, so once its countdown has stopped, it does not outlast any of them.
function patience(page) {
	if (!page.key) return 10000;
	const leases = page.holders.map(c => c.left_ms).filter(ms => ms >= 0);
	return Math.max(countdown, Math.min(5000, ...leases));
}

function useHidden() {
	const [hidden, setHidden] = useState(document.hidden);
	useEffect(() => {
		const change = () => setHidden(document.hidden);
		document.addEventListener("visibilitychange", change);
		return () => document.removeEventListener("visibilitychange", change);
	}, []);
	return hidden;
}

// useTick draws the page again twice a second, so that time passes on it.
export function useTick() {
	const [, tick] = useState(0);
	useEffect(() => {
		const timer = setInterval(() => tick(n => n + 1), 500);
		return () => clearInterval(timer);
	}, []);
}
