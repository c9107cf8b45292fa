// The memory of strings in V8.

/** Shorter substrings are copies. Longer ones are views, which keep the whole original alive. */
const VIEW_LENGTH_MIN = 13;

/** A string takes two bytes per character if any character is outside Latin-1. */
export function stringBytes(text: string): number {
  return /[\u0100-\uffff]/.test(text) ? text.length * 2 : text.length;
}

/** Returns an equal string that does not keep a longer one alive. */
export function detached(text: string): string {
  return text.length < VIEW_LENGTH_MIN ? text : Buffer.from(text).toString();
}
