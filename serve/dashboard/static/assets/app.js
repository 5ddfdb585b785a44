// The dashboard of pawl serve. The browser loads these files as they are: there is no
// build step.
import { html, render, useEffect, useState } from "./preact.js";
import { Key } from "./key.js";
import { List } from "./list.js";
import { ask, link, read, useClock, useLive, visible } from "./live.js";

function App() {
	const [where, setWhere] = useState(read);
	const [paused, setPaused] = useState(false);
	const [store, setStore] = useState({});
	const [said, say] = useState("");
	const { page, problem, known } = useLive(where, paused);
	const now = useClock(known);

	useEffect(() => {
		const back = () => setWhere(read());
		addEventListener("popstate", back);
		return () => removeEventListener("popstate", back);
	}, []);
	useEffect(() => {
		document.title = visible(where.key || where.host || where.prefix || "Locks") + (store.store ? " · " + store.store : "");
	}, [where, store]);
	// Something has changed: perhaps a lock was lost.
	useEffect(() => { if (page) ask("v1/store").then(setStore, () => {}); }, [page]);
	// The link that led here is gone, and the focus with it.
	useEffect(() => { if (document.activeElement == document.body) document.getElementById("title").focus(); }, [where.key, where.host]);

	const go = (where, replace) => {
		history[replace ? "replaceState" : "pushState"](null, "", link(where));
		setWhere(where);
		say("");
	};
	// A click on a link changes the view. With Ctrl it opens a tab, as everywhere.
	const click = event => {
		const a = event.target.closest("a");
		if (!a || event.ctrlKey || event.metaKey || event.shiftKey) return;
		event.preventDefault();
		go(Object.fromEntries(new URL(a.href).searchParams));
		scrollTo(0, 0);
	};

	return html`<main onClick=${click}>
		<header class="top">
			<div>
				<h1><a href="?">Locks</a></h1>
				<p class="lead">${store.store && html`in <bdi>${visible(store.url || store.store)}</bdi>`}${store.role == "viewer" && ", read only"}</p>
			</div>
			<${Live} paused=${paused} setPaused=${setPaused} problem=${problem} known=${page && known}/>
		</header>
		<p role="status" class="said">${said}</p>
		${where.key
			? html`<${Key} key=${where.key} where=${where} page=${page} now=${now} operator=${store.role == "operator"} say=${say}/>`
			: html`<${List} where=${where} go=${go} page=${page} now=${now} store=${store}/>`}
	</main>`;
}

// Live says how old the page is.
function Live({ paused, setPaused, problem, known }) {
	const then = known ? ` Last updated at ${new Date(Date.now() - performance.now() + known).toLocaleTimeString()}.` : "";
	const [state, text] = paused ? ["paused", "Paused." + then]
		: problem != null ? ["bad", (problem || "No connection to the server.") + then]
		: known ? ["on", "Live"] : ["", "Connecting"];
	return html`<div class="live">
		<span class=${state} role="status">${text}</span>
		<button type="button" onClick=${() => setPaused(!paused)}>${paused ? "Resume" : "Pause"}</button>
	</div>`;
}

render(html`<${App}/>`, document.body);
