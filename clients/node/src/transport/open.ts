import type { ClientOptions } from "../types.js";
import { privateServer } from "./private.js";
import { namesAStore, SharedServer } from "./shared.js";
import type { Transport } from "./transport.js";

const DEFAULT_URL = "http://localhost:7295";

/** Returns the server for url. With `own`, a private server is not shared with other clients. */
export function openTransport(url: string | URL | undefined, options: ClientOptions, own: boolean): Transport {
  if (url === undefined) {
    url = process.env.PAWL_URL?.trim();
    // A token or tls option is for a shared server, so a store URL in PAWL_URL is meant for that server.
    if (!url || (hasLogin(options) && namesAStore(url))) url = DEFAULT_URL;
  }
  const address = String(url);
  if (!namesAStore(address)) return new SharedServer(address, options);
  refuseLogin(options);
  if (address.includes("\0")) throw new TypeError("the URL has a NUL character"); // spawn's own error would show the password.
  return privateServer(address, options.program ?? "pawl", own);
}

/** Only a shared server takes a token or TLS settings. */
export function refuseLogin(options: ClientOptions): void {
  if (hasLogin(options)) throw new TypeError("token and tls are for pawl serve: put a store's credentials in its URL");
}

function hasLogin({ token, tls }: ClientOptions): boolean {
  return token !== undefined || Boolean(tls);
}
