// Finds the schema IDs that the source has used. If the hub's registry gave one of them to a new schema, the imported
// records would be decoded with that schema.
import type { ImportedRecords } from '../../storage/import/index.ts';
import type { BatchCursor } from '../../storage/index.ts';
import {
  ID_END,
  KEY_SCHEMA_HEADER,
  MAGIC_ID,
  VALUE_SCHEMA_HEADER,
} from '../features/schemas/formats/wire.ts';
import { ID_MAX } from '../features/schemas/registry/limits.ts';
import { isFinal } from './errors.ts';
import { PartitionReader } from './partition-reader.ts';
import { readPartition } from './positions.ts';
import type { KafkaSource } from './source.ts';

export const REGISTRY_TOPIC = '_schemas';
/** Any binary value can look like an ID, and must not use up the range. A registry does not count this far. */
const PLAUSIBLE_ID_MAX = 2 ** 24;
/** Room for the schemas that no record names, when the registry's own topic does not account for the IDs. */
const UNSEEN_IDS = 100_000;
const SCHEMA_HEADERS = [KEY_SCHEMA_HEADER, VALUE_SCHEMA_HEADER].map((name) => Buffer.from(name));
const KEY_TYPE = Buffer.from('"keytype"');
const OPEN_BRACE = 0x7b;

export class SchemaIds {
  #registeredId = 0;
  #referencedId = 0;
  #isRegistryUnread = false;

  /** The highest ID to reserve, or 0. */
  get lastId(): number {
    const isIncomplete = this.#isRegistryUnread || this.#referencedId > this.#registeredId;
    return Math.min(
      Math.max(this.#referencedId, this.#registeredId) + (isIncomplete ? UNSEEN_IDS : 0),
      ID_MAX,
    );
  }

  add(record: BatchCursor): void {
    const { bytes } = record;
    this.#addRegistration(record);
    this.#addReference(bytes, record.keyStart, record.keyEnd);
    this.#addReference(bytes, record.valueStart, record.valueEnd);
    for (record.rewindHeaders(); record.nextHeader();) {
      const { nameStart, nameEnd, itemStart, itemEnd } = record;
      if (bytes[itemStart] !== MAGIC_ID) continue;
      if (SCHEMA_HEADERS.some((name) => name.compare(bytes, nameStart, nameEnd) === 0))
        this.#addReference(bytes, itemStart, itemEnd);
    }
  }

  /** Reads the registry's topic without copying it. If that is refused, the copied records still give their IDs. */
  async readRegistry(source: KafkaSource): Promise<void> {
    try {
      const partition = await readPartition(source, { topic: REGISTRY_TOPIC, partition: 0 });
      const reader = new PartitionReader(source, partition);
      while (reader.offset < partition.stableOffset)
        await reader.read(async (batch) => {
          if (!batch.isVisible) return;
          const records = (await reader.open(batch))();
          while (records.nextRecord()) this.#addRegistration(records);
        });
    } catch (error) {
      if (!isFinal(error)) throw error;
      this.#isRegistryUnread = true;
    }
  }

  #addReference(bytes: Buffer, start: number, end: number): void {
    if (start < 0 || end - start < ID_END || bytes[start] !== MAGIC_ID) return;
    const id = bytes.readUInt32BE(start + 1);
    if (id <= PLAUSIBLE_ID_MAX) this.#referencedId = Math.max(this.#referencedId, id);
  }

  /** A registry's records are recognised by their keys, because its topic can have any name. */
  #addRegistration({ bytes, keyStart, keyEnd, valueStart, valueEnd }: ImportedRecords): void {
    if (keyStart < 0 || valueStart < 0 || bytes[keyStart] !== OPEN_BRACE) return;
    const key = bytes.subarray(keyStart, keyEnd);
    if (!key.includes(KEY_TYPE) || fieldOf(key, 'keytype') !== 'SCHEMA') return;
    const id = fieldOf(bytes.subarray(valueStart, valueEnd), 'id');
    if (typeof id === 'number' && Number.isInteger(id) && id <= ID_MAX)
      this.#registeredId = Math.max(this.#registeredId, id);
  }
}

function fieldOf(json: Buffer, name: string): unknown {
  try {
    return JSON.parse(json.toString())?.[name];
  } catch {
    return undefined;
  }
}
