// Compares text with bytes without decoding them.

/** False if the text is not ASCII. */
export function equalsAscii(text: string, bytes: Uint8Array, start: number, end: number): boolean {
  if (text.length !== end - start) return false;
  for (let at = start; at < end; at++)
    if (bytes[at]! >= 0x80 || bytes[at] !== text.charCodeAt(at - start)) return false;
  return true;
}
