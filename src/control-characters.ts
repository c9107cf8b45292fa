// Makes control characters in client-supplied text visible, so that they cannot drive a terminal or break a line format.

/**
 * Replaces C0 controls, DEL and C1 controls with `\uXXXX`, which has the same meaning inside a JSON string.
 * @param keep control characters to leave unchanged
 */
export function escapeControlCharacters(text: string, keep = ''): string {
  return text.replace(/\p{Cc}/gu, (character) =>
    keep.includes(character) ? character : `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}
