const INVISIBLE_END = /^[\p{White_Space}\p{Cf}]|[\p{White_Space}\p{Cf}]$/u;

/** Throws a TypeError if key starts or ends with a space or an invisible character. */
export function checkName(key: string): void {
  if (!INVISIBLE_END.test(key)) return;

  const shown = JSON.stringify(key).replace(/[^ -~]/gu, (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`);
  const why = "starts or ends with a space or an invisible character, so it names another lock than it appears to";
  throw new TypeError(`key ${shown} ${why}: remove that character, in all clients at once`);
}
