// Reads and encodes the objects of a target. Every read is verified against a hash, which the manifest anchors.
import { createHash, subtle } from 'node:crypto';
import { BackupError, DamagedObject } from '../format.ts';
import { type BackupTarget, type ByteRange, TargetError } from '../targets/target.ts';
import { Catalog } from './catalog.ts';
import {
  type CatalogChanges,
  changesSchema,
  decodeDocument,
  encodeDocument,
  type Manifest,
  manifestSchema,
  type Section,
} from './documents.ts';
import { Encryption, KEY_ID_BYTES } from './encryption.ts';
import { correctFlippedBit } from './flipped-bit.ts';
import { type PointName, packPrefix, parsePointKey, pointPrefix } from './object-names.ts';

const MAGIC = Buffer.from('PLB');
/** Version 2 differs from version 1 only in that the point has a ledger. */
const POINT_FORMAT_VERSION = 2;
const NO_KEY_ID = Buffer.alloc(KEY_ID_BYTES);
const HEADER_BYTES = MAGIC.length + 1 + KEY_ID_BYTES;
const HASH_BYTES = 32;
const MANIFEST_BYTES_MAX = 1024 * 1024;

export interface ListedPoint extends PointName {
  /** By the target's clock. */
  readonly modifiedMs: number;
}

export class Repository {
  /** A reload replaces it with another connection to the same objects. */
  target: BackupTarget;
  /** Set to read small sections despite one flipped bit. It is called with each such object. */
  onCorrected: ((key: string) => void) | undefined;
  /** Cancels every call. */
  readonly signal: AbortSignal;
  readonly #encryption: Encryption | undefined;

  constructor(target: BackupTarget, key?: Uint8Array, signal: AbortSignal = new AbortController().signal) {
    this.target = target;
    this.signal = signal;
    this.#encryption = key && new Encryption(key);
  }

  get isEncrypted(): boolean {
    return this.#encryption !== undefined;
  }

  /** Ordered by generation and sequence number. */
  async listPoints(generation?: string): Promise<ListedPoint[]> {
    const points: ListedPoint[] = [];
    for await (const { key, modifiedMs } of this.target.list(pointPrefix(generation), this.signal)) {
      const name = parsePointKey(key);
      if (name !== undefined) points.push({ ...name, modifiedMs });
    }
    return points;
  }

  encodeManifest({ key }: PointName, manifest: Manifest, hasLedger: boolean): Promise<Buffer> {
    return this.encodeDocument(key, manifest, hasLedger ? POINT_FORMAT_VERSION : 1);
  }

  /** Encodes an object that has its own hash. */
  async encodeDocument(key: string, value: object, version = 1): Promise<Buffer> {
    const document = await encodeDocument(value);
    const bytes = Buffer.concat([
      MAGIC,
      Buffer.of(version),
      this.#encryption?.keyId ?? NO_KEY_ID,
      (await this.#encryption?.encrypt(key, document)) ?? document,
    ]);
    return Buffer.concat([bytes, manifestHash(key, bytes)]);
  }

  /** @throws BackupError, TargetError */
  async readManifest({ key }: PointName): Promise<Manifest> {
    const { data } = manifestSchema.safeParse(await this.readDocument(key, MANIFEST_BYTES_MAX));
    if (data === undefined) throw new DamagedObject(key, 'is not a valid manifest');
    return data;
  }

  /** Reads an object of {@link encodeDocument}. @throws BackupError, TargetError */
  async readDocument(key: string, bytesMax: number): Promise<unknown> {
    const object = await this.#get(key, { offset: 0, length: bytesMax });
    const bytes = object.subarray(0, -HASH_BYTES);
    if (bytes.length < HEADER_BYTES || !manifestHash(key, bytes).equals(object.subarray(-HASH_BYTES)))
      throw new DamagedObject(key, 'is truncated or altered');
    const version = bytes[MAGIC.length]!;
    if (version > POINT_FORMAT_VERSION)
      throw new BackupError(
        'format',
        `the restore point has format version ${version}, but this release supports up to ${POINT_FORMAT_VERSION}; upgrade to a newer release`,
      );
    this.#checkKeyId(bytes.subarray(MAGIC.length + 1, HEADER_BYTES));
    return decodeDocument(await this.#decrypt(key, key, bytes.subarray(HEADER_BYTES)));
  }

  async encodeSection(
    generation: string,
    pack: string,
    position: number,
    content: Buffer,
  ): Promise<{ readonly section: Section; readonly bytes: Buffer }> {
    const context = `${packPrefix(generation)}${pack}@${position}`;
    const bytes = (await this.#encryption?.encrypt(context, content)) ?? content;
    return { section: { pack, position, length: bytes.length, sha256: await sectionHash(bytes) }, bytes };
  }

  /** @throws BackupError, TargetError */
  async readSection(generation: string, { pack, position, length, sha256 }: Section): Promise<Buffer> {
    const key = packPrefix(generation) + pack;
    const bytes = await this.#get(key, { offset: position, length });
    if (bytes.length < length) throw new DamagedObject(key, 'is truncated');
    if ((await sectionHash(bytes)) !== sha256) {
      if (this.onCorrected === undefined || !correctFlippedBit(bytes, sha256))
        throw new DamagedObject(key, 'is altered');
      this.onCorrected(key);
    }
    return this.#decrypt(key, `${key}@${position}`, bytes);
  }

  /** @param cache verified changes by their hash, for a caller that reads several points */
  async readCatalog(
    generation: string,
    newest: Section,
    cache = new Map<string, CatalogChanges>(),
  ): Promise<Catalog> {
    const links = new Map<Section, CatalogChanges>();
    for (let section: Section | undefined = newest; section !== undefined;) {
      const changes: CatalogChanges =
        cache.get(section.sha256) ?? (await this.#readChanges(generation, section));
      links.set(section, changes);
      section = changes.parent;
    }
    cache.clear();
    const catalog = new Catalog();
    for (const [section, changes] of [...links].reverse()) {
      catalog.apply(changes, section);
      cache.set(section.sha256, changes);
    }
    return catalog;
  }

  async #readChanges(generation: string, section: Section): Promise<CatalogChanges> {
    const { data } = changesSchema.safeParse(
      await decodeDocument(await this.readSection(generation, section)),
    );
    if (data !== undefined) return data;
    throw new BackupError(
      'damaged',
      `object ${packPrefix(generation)}${section.pack} has an invalid catalog`,
    );
  }

  /** A key also refuses an unencrypted point, which anyone with access to the target could have written. */
  #checkKeyId(keyId: Buffer): void {
    if (keyId.equals(this.#encryption?.keyId ?? NO_KEY_ID)) return;
    if (this.#encryption === undefined)
      throw new BackupError('key', 'the restore point is encrypted; give its key with --key-file');
    throw new BackupError(
      'key',
      keyId.equals(NO_KEY_ID)
        ? 'the restore point is not encrypted, so the key cannot authenticate it; omit --key-file'
        : 'the restore point is encrypted with a different key',
    );
  }

  async #decrypt(key: string, context: string, bytes: Buffer): Promise<Buffer> {
    const content = this.#encryption ? await this.#encryption.decrypt(context, bytes) : bytes;
    if (content === undefined) throw new DamagedObject(key, 'fails authentication');
    return content;
  }

  async #get(key: string, range: ByteRange): Promise<Buffer> {
    try {
      return await this.target.get(key, range, this.signal);
    } catch (error) {
      if (!(error instanceof TargetError && error.code === 'missing')) throw error;
      throw new DamagedObject(key, 'is missing');
    }
  }
}

function manifestHash(key: string, bytes: Buffer): Buffer {
  return createHash('sha256').update(key).update(bytes).digest();
}

async function sectionHash(bytes: Buffer): Promise<string> {
  return Buffer.from(await subtle.digest('SHA-256', bytes as Buffer<ArrayBuffer>)).toString('base64url');
}
