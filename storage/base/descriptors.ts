// Divides the open-file limit of the process between the sockets of clients and the hub's own files.
import { readFileSync } from 'node:fs';

/** Descriptors that Kafka and MQTT clients cannot take. A small limit reserves an eighth instead. */
const RESERVED_MAX = 1500;
/** Shares of the reserve. The rest is for LevelDB, outgoing connections and Node itself. */
const ADMIN_SHARE = 1 / 8;
const CACHE_SHARE = 1 / 4;
const METADATA_SHARE = 1 / 4;
const METADATA_FILES_MIN = 32;

export class Descriptors {
  /** Infinity if it is unknown. */
  readonly limit: number;
  readonly reserved: number;
  /** Each function closes a cached file if its cache exceeds {@link cachedFilesMax}. */
  readonly caches = new Set<() => void>();
  #socketCount = 0;

  constructor(limit: number) {
    this.limit = limit;
    this.reserved = Math.min(RESERVED_MAX, Math.ceil(limit / 8));
  }

  /** Besides its share of the reserve, the cache of segment files may use the descriptors that clients leave free. */
  get cachedFilesMax(): number {
    const unusedCount = Math.max(0, this.limit - this.reserved - this.#socketCount);
    return Math.ceil(this.reserved * CACHE_SHARE) + unusedCount;
  }

  get metadataFilesMax(): number {
    return Math.max(METADATA_FILES_MIN, Math.floor(this.reserved * METADATA_SHARE));
  }

  hasRoomForSocket(isAdmin: boolean): boolean {
    return this.#socketCount < this.limit - this.reserved * (isAdmin ? 1 - ADMIN_SHARE : 1);
  }

  addSocket(): void {
    this.#socketCount++;
    for (const shrink of this.caches) shrink();
  }

  removeSocket(): void {
    this.#socketCount--;
  }
}

let ofProcess: Descriptors | undefined;

/** Shared by all hubs of the process, like the limit itself. */
export function processDescriptors(): Descriptors {
  ofProcess ??= new Descriptors(openFileLimit());
  return ofProcess;
}

/** The soft limit, which Node raises to the hard one at startup. Known only on Linux. */
function openFileLimit(): number {
  try {
    return Number(/^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? Infinity);
  } catch {
    return Infinity;
  }
}
