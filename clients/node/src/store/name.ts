/** Returns the scheme and the hosts of url. It leaves out hosts that could be a part of a password. */
export function storeName(url: string): string {
  const [, scheme, rest = ""] = /^([\w+-]+):\/\/(.*)/s.exec(url.trim()) ?? [];
  if (!scheme) return "the store";
  const hosts = /^(?:[^/?#,;]*@)?([\w.:,[\]-]+)(?:[/?#][^@]*)?$/.exec(rest)?.[1];
  return hosts ? `${scheme}://${hosts}` : `the store ${scheme}`;
}
