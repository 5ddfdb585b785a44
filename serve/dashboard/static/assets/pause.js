// What the page says while a server of the store is in quarantine.
import { html } from "./preact.js";

// Pause is the notice on the list and on the page of a key. Without paused_ms, only a minority of
// a quorum is paused.
export function Pause({ page }) {
	if (!page?.paused) return null;
	return page.paused_ms ? html`<p class="quarantine" role="status">New locks wait, because ${page.paused}.</p>`
		: html`<p class="minority" role="status">A majority of the servers still grants locks, although ${page.paused}.</p>`;
}

// mayStillWork follows each statement that a paused store has no holder.
export const mayStillWork = "If it has lost one, that holder may still be working.";

// whenGranted says when a key that is free now can have its next holder.
export function whenGranted(page, now) {
	if (!page?.paused_ms) return "immediately";
	if (page.paused_ms < 0) return "only after the store's servers are reseeded";
	return `only when the store's pause ends, in up to ${Math.max(1, Math.ceil((page.paused_ms - now + page.at) / 1000))} s`;
}
