// The state of the page: its URL, its data, and how old they are.
import { useEffect, useRef, useState } from "./preact.js";

// The URL says what the page shows: ?prefix=, ?host= or ?key=. All addresses are relative,
// so that the page works under any path.
export const read = () => Object.fromEntries(new URLSearchParams(location.search));
export const link = where => "?" + new URLSearchParams(Object.entries(where).filter(([, value]) => value));

// visible spells out the characters that turn the text around them, break its line or hide in
// it. Joiners stay: emoji and several scripts need them.
export const visible = text => text.replace(/(?![\t\n\u200c\u200d\u{e0020}-\u{e007f}])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu,
	sign => `<U+${sign.codePointAt(0).toString(16).toUpperCase().padStart(4, "0")}>`);

// parse reads an answer. Keys and holders stay as they are, because the page sends them back.
const words = new Set(["label", "next", "by", "why", "error"]);
const parse = text => JSON.parse(text, (name, value) => words.has(name) ? visible(value) : value);

// ask sends a request, a POST if there is a body. The error has the server's own words.
export async function ask(url, body) {
	const answer = await fetch(url, body && { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) });
	const json = await answer.text().then(parse).catch(() => ({}));
	if (!answer.ok) throw Object.assign(new Error(json.error || `the server responded with status ${answer.status}`), { status: answer.status });
	return json;
}

// listen and poll call hear with each new state, and fail while there is none. They return
// a function that ends them. A stream also says when the state is still the same.
function listen(url, hear, fail, same) {
	let stream, retry;
	const open = () => {
		stream = new EventSource(url);
		stream.addEventListener("locks", event => hear(parse(event.data)));
		stream.addEventListener("same", event => same(JSON.parse(event.data)));
		stream.addEventListener("problem", event => fail(parse(event.data).error));
		stream.onerror = () => { // the browser itself tries again only after some errors
			fail("");
			stream.close();
			retry = setTimeout(open, 2000);
		};
	};
	open();
	return () => { clearTimeout(retry); stream.close(); };
}

function poll(url, hear, fail) {
	let timer, over = false;
	const next = async () => {
		try {
			const state = await ask(url);
			over || hear(state);
		} catch (error) {
			over || fail(error.status ? error.message : "");
		}
		if (!over) timer = setTimeout(next, 1000);
	};
	next();
	return () => { over = true; clearTimeout(timer); };
}

// useLive returns the newest state of what where names, a list or one key, and as of when
// that is known. A hidden page asks for nothing, because a browser has six connections to a
// server for all its tabs. Neither does a paused one, unless a click led to something that
// was not there yet.
export function useLive(where, paused) {
	const [page, setPage] = useState(null);
	const [problem, setProblem] = useState(null); // null while all is well, "" without a connection
	const hidden = useHidden();
	const shown = useRef(""), known = useRef(0), opened = useRef(0);
	const url = where.key ? "v1/lock" + link({ key: where.key }) : "v1/events" + link({ prefix: where.prefix });

	useEffect(() => {
		if (hidden || paused && shown.current == url) return;
		opened.current = performance.now();
		const same = ({ age_ms = 0 }) => { known.current = performance.now() - age_ms; };
		const stop = (where.key ? poll : listen)(url, state => {
			same(state);
			shown.current = url;
			setPage({ ...state, at: known.current });
			setProblem(null);
			if (paused) stop();
		}, setProblem, same);
		return stop;
	}, [url, paused, hidden]);
	const slow = performance.now() - Math.max(opened.current, known.current) > 10000;
	return { page: page && page.key == where.key ? page : null, problem: problem ?? (slow ? "The store is slow." : null), known: known.current };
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

// useClock returns the time of what is shown, in milliseconds. It stops soon after the last
// news: a lease that was renewed unseen must not look expired.
export function useClock(known) {
	const [, tick] = useState(0);
	useEffect(() => {
		const timer = setInterval(() => tick(n => n + 1), 500);
		return () => clearInterval(timer);
	}, []);
	return Math.min(performance.now(), known + 3000);
}
