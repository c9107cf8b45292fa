// An independent decoder for the Kafka v2 record batches in a Fetch response.
export interface FetchedRecord {
  readonly offset: number;
  readonly value: string;
}

export interface FetchedBatch {
  readonly baseOffset: number;
  readonly nextOffset: number;
  readonly producerId: number;
  readonly isTransactional: boolean;
  /** Marker type of a control batch; undefined for a data batch. */
  readonly marker: 'commit' | 'abort' | undefined;
  readonly records: readonly FetchedRecord[];
}

export function decodeBatches(bytes: Buffer): FetchedBatch[] {
  const batches: FetchedBatch[] = [];
  for (let position = 0; position + 61 <= bytes.length; position += 12 + bytes.readInt32BE(position + 8))
    batches.push(decodeBatch(bytes.subarray(position, position + 12 + bytes.readInt32BE(position + 8))));
  return batches;
}

function decodeBatch(bytes: Buffer): FetchedBatch {
  const baseOffset = Number(bytes.readBigInt64BE(0));
  const attributes = bytes.readInt16BE(21);
  let position = 61;
  const varint = (): number => {
    let [value, shift] = [0, 1];
    for (;;) {
      const byte = bytes[position++]!;
      value += (byte & 0x7f) * shift;
      shift *= 128;
      if (byte < 0x80) return value % 2 === 0 ? value / 2 : -(value + 1) / 2;
    }
  };
  const slice = (): Buffer => {
    const length = Math.max(0, varint());
    position += length;
    return bytes.subarray(position - length, position);
  };
  const records: FetchedRecord[] = [];
  let marker: 'commit' | 'abort' | undefined;
  for (let remaining = bytes.readInt32BE(57); remaining > 0; remaining--) {
    const end = varint() + position;
    position++; // attributes
    varint(); // timestamp
    const offset = baseOffset + varint();
    const key = slice();
    if ((attributes & 0x20) !== 0) marker = key.readInt16BE(2) === 1 ? 'commit' : 'abort';
    else records.push({ offset, value: slice().toString() });
    position = end;
  }
  const producerId = Number(bytes.readBigInt64BE(43));
  const nextOffset = baseOffset + bytes.readInt32BE(23) + 1;
  return { baseOffset, nextOffset, producerId, isTransactional: (attributes & 0x10) !== 0, marker, records };
}

/** Filters like a read_committed consumer: drops a producer's batches from `firstOffset` to its abort marker. */
export function committedRecords(
  batches: readonly FetchedBatch[],
  aborted: readonly { readonly producerId: number; readonly firstOffset: number }[],
  fromOffset: number,
): FetchedRecord[] {
  const remaining = [...aborted].sort((a, b) => a.firstOffset - b.firstOffset);
  const abortedProducers = new Set<number>();
  const records: FetchedRecord[] = [];
  for (const { nextOffset, producerId, isTransactional, marker, records: batchRecords } of batches) {
    while (remaining[0] !== undefined && remaining[0].firstOffset < nextOffset)
      abortedProducers.add(remaining.shift()!.producerId);
    if (marker === 'abort') abortedProducers.delete(producerId);
    if (marker === undefined && !(isTransactional && abortedProducers.has(producerId)))
      records.push(...batchRecords);
  }
  return records.filter(({ offset }) => offset >= fromOffset);
}
