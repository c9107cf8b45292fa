type FindingCode =
  /** An invalid batch header or checksum. */
  | 'damaged'
  /** A torn write at the end of the newest segment, which recovery truncates. */
  | 'torn-end'
  /** A malformed frame in a batch with a valid checksum. */
  | 'frame'
  /** A batch frame that is inconsistent with its records. */
  | 'batch'
  /** An offset gap that compaction does not explain. */
  | 'hole'
  /** Records that were flushed are missing. */
  | 'records-missing'
  /** Batches or files in the wrong order. */
  | 'order'
  /** A batch whose leader epoch differs from its segment's. */
  | 'leader-epoch'
  /** Written in a newer format. */
  | 'format'
  /** A metadata file that is unreadable or contradicts the log. */
  | 'small-file'
  /** An incorrect index row. The hub detects this and rebuilds the index. */
  | 'index'
  /** The metadata in `meta/` is corrupt or unreadable; the hub refuses to start. */
  | 'meta'
  /** An orphaned file, directory or index row. */
  | 'left-over'
  | 'io';

export interface Finding {
  /** A warning describes a state that a crash can leave and recovery repairs. */
  readonly severity: 'error' | 'warning';
  readonly code: FindingCode;
  readonly path: string;
  /** Byte position in the file. */
  readonly position: number | undefined;
  readonly offset: number | undefined;
  readonly message: string;
}

export interface FindingLocation {
  readonly path: string;
  readonly position?: number;
  readonly offset?: number;
}

/** The most findings reported per severity, code and file. One defect can cause thousands. */
const REPORTED_MAX = 20;

/** Counts findings and passes them to a listener. */
export class Findings {
  errors = 0;
  warnings = 0;
  readonly #listener: (finding: Finding) => void;
  readonly #counts = new Map<string, number>();

  constructor(listener: (finding: Finding) => void) {
    this.#listener = listener;
  }

  error(code: FindingCode, location: FindingLocation, message: string): void {
    this.errors++;
    this.#report('error', code, location, message);
  }

  warning(code: FindingCode, location: FindingLocation, message: string): void {
    this.warnings++;
    this.#report('warning', code, location, message);
  }

  #report(
    severity: Finding['severity'],
    code: FindingCode,
    location: FindingLocation,
    message: string,
  ): void {
    const { path, position, offset } = location;
    const kind = `${severity} ${code} ${path}`;
    const count = this.#counts.get(kind) ?? 0;
    this.#counts.set(kind, count + 1);
    if (count < REPORTED_MAX) this.#listener({ severity, code, path, position, offset, message });
    if (count === REPORTED_MAX) {
      const notice = 'further findings of this kind in this file are counted but not shown';
      this.#listener({ severity, code, path, position: undefined, offset: undefined, message: notice });
    }
  }
}

export interface InspectionTotals {
  logs: number;
  segments: number;
  batches: number;
  records: number;
  bytes: number;
  indexEntries: number;
}

export function emptyInspectionTotals(): InspectionTotals {
  return { logs: 0, segments: 0, batches: 0, records: 0, bytes: 0, indexEntries: 0 };
}
