// The dashboard of pawl serve. The browser loads these files as they are: there is no
// build step.
import { html, render, useEffect, useState } from "./preact.js";
import { Key } from "./key.js";
import { List, useSearch } from "./list.js";
import { ask, link, read, useLive, useTick, visible } from "./live.js";

function App() {
	const [where, setWhere] = useState(read);
	const [paused, setPaused] = useState(false);
	const [store, setStore] = useState({});
	const [results, setResults] = useState(new Map()); // of the last release that was sent, by key
	const followed = useLive({ key: where.key }, paused);
	const live = useSearch(followed, where, paused);
	const refused = live.status == 401;
	useTick();

	useEffect(() => {
		const back = () => setWhere(read());
		addEventListener("popstate", back);
		return () => removeEventListener("popstate", back);
	}, []);
	useEffect(() => {
		document.title = visible(where.key || where.host || where.prefix || "Locks") + (store.store ? " · " + store.store : "");
	}, [where, store]);
	// Something has changed: perhaps a lock was lost.
	useEffect(() => {
		if (!refused) ask("v1/store").then(store => setStore({ ...store, at: performance.now() }), () => {});
	}, [followed.page]);
	// The link that led here is gone, and the focus with it.
	useEffect(() => { if (document.activeElement == document.body) document.getElementById("title")?.focus(); }, [where.key, where.host]);

	const go = (where, replace) => {
		history[replace ? "replaceState" : "pushState"](null, "", link(where));
		setWhere(where);
	};
	// A click on a link changes the view. With Ctrl it opens a tab, as everywhere.
	const click = event => {
		const a = event.target.closest("a");
		if (!a || event.ctrlKey || event.metaKey || event.shiftKey) return;
		event.preventDefault();
		go(Object.fromEntries(new URL(a.href).searchParams));
		scrollTo(0, 0);
	};

	const say = (kind, text) => setResults(old => new Map(old).set(where.key, { kind, text, at: Date.now() }));

	if (refused) return html`<main>
		<header class="top"><h1>Locks</h1></header>
		<div role="alert" class="problem"><p>${live.problem}</p></div>
		<button type="button" onClick=${() => location.reload()}>Log in again</button>
	</main>`;
	return html`<main class=${live.stale ? "stale" : ""} onClick=${click}>
		<header class="top">
			<div>
				<h1><a href="?">Locks</a></h1>
				<p class="lead">${store.store && html`in <bdi>${visible(store.url || store.store)}</bdi>`}${store.role == "viewer" && ", read only"}</p>
				${store.user && html`<p class="soft user">Logged in as <bdi>${visible(store.user)}</bdi>, with the role ${store.role}</p>`}
			</div>
			<${Live} live=${live} paused=${paused} setPaused=${setPaused}/>
		</header>
		<div role="alert" class="problem">
			${live.problem && html`<p>${live.problem}</p>`}
			${live.stale && html`<p>This is the <b>last known</b> state, from ${new Date(live.updated).toLocaleTimeString()}. It may have changed since.</p>`}
		</div>
		${where.key
			? html`<${Key} key=${where.key} where=${where} live=${live} role=${store.role} result=${results.get(where.key)} say=${say}/>`
			: html`<${List} where=${where} go=${go} live=${live} store=${store}/>`}
	</main>`;
}

// Live says whether the page follows the store.
function Live({ live, paused, setPaused }) {
	const [state, text] = paused ? ["paused", "Updates stopped"]
		: live.problem || live.stale ? ["bad", "Not live"]
		: live.page ? ["on", "Live"] : ["", "Connecting"];
	return html`<div class="live">
		<span class=${state} role="status">${text}</span>
		<button type="button" onClick=${() => setPaused(!paused)}>${paused ? "Resume updates" : "Stop updates"}</button>
	</div>`;
}

render(html`<${App}/>`, document.body);
