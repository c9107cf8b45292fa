// Collects a stream in memory.

/** Returns undefined, and stops reading, if the stream has more than `bytesMax` bytes. An absent stream is empty. */
export async function readStream(
  stream: AsyncIterable<Uint8Array | string> | undefined,
  bytesMax: number,
): Promise<Buffer | undefined> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of stream ?? []) {
    const bytes = Buffer.from(chunk);
    length += bytes.length;
    if (length > bytesMax) return undefined;
    chunks.push(bytes);
  }
  return Buffer.concat(chunks);
}
