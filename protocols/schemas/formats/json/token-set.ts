// A set of JSON tokens, such as property names, that can be searched for a range of bytes without decoding it.

/** Small enough for V8 to keep a hash unboxed. */
const HASH_MASK = 0x3fffffff;

export class TokenSet {
  readonly tokens: Uint8Array[] = [];
  readonly #indexByHash = new Map<number, number>();

  /** Returns false, and adds nothing, if the hash is taken. Without collisions, a search takes linear time. */
  add(text: string): boolean {
    const token = new TextEncoder().encode(text);
    const hash = hashOf(token, 0, token.length);
    if (this.#indexByHash.has(hash)) return false;
    this.#indexByHash.set(hash, this.tokens.push(token) - 1);
    return true;
  }

  /** The position of `bytes[start, end)` in {@link tokens}, or -1. */
  indexOf(bytes: Uint8Array, start: number, end: number): number {
    const index = this.#indexByHash.get(hashOf(bytes, start, end));
    return index !== undefined && skipToken(this.tokens[index]!, bytes, start, end) === end ? index : -1;
  }
}

/** Returns the offset after `token` if `bytes[at, end)` starts with it, or else -1. */
export function skipToken(token: Uint8Array, bytes: Uint8Array, at: number, end: number): number {
  const { length } = token;
  if (length > end - at) return -1;
  for (let index = 0; index < length; index++) if (bytes[at + index] !== token[index]) return -1;
  return at + length;
}

function hashOf(bytes: Uint8Array, start: number, end: number): number {
  let hash = 0;
  for (let at = start; at < end; at++) hash = (Math.imul(hash, 131) + bytes[at]!) & HASH_MASK;
  return hash;
}
