// A log on a simulated disk that is restarted every day.
import type { LogConfig } from '../../../storage/index.ts';
import { emptyInspectionTotals, Findings } from '../../../storage/inspect/findings.ts';
import { verifyLog } from '../../../storage/inspect/verify.ts';
import { append, record } from '../../helpers/store-fixture.ts';
import { CompressingLog } from '../compression/compressing-log.ts';

export const DAY_MS = 86_400_000;

export class AgedLog extends CompressingLog {
  constructor(...[config, options, partition]: ConstructorParameters<typeof CompressingLog>) {
    super(config, { compression: 'none', journalBytes: 0, ...options }, partition);
  }

  /** Appends one record, lets a day pass and restarts. */
  async day(value = `day ${this.log.logEndOffset}`, key?: string): Promise<void> {
    const keyed = { ...record(value, this.clock.now()), key: key === undefined ? null : Buffer.from(key) };
    await append(this.log, [keyed]).flushed;
    await this.store.close();
    this.clock.jump(DAY_MS);
    await this.open();
  }

  async days(count: number): Promise<this> {
    for (let day = 0; day < count; day++) await this.day();
    return this;
  }

  /** Opens the store, and returns the segment files that it has opened. */
  async openedSegments(): Promise<string[]> {
    const opened = new Set<string>();
    const files = this.disk.process();
    const open: typeof files.open = (path, ...rest) => {
      opened.add(path);
      return files.open(path, ...rest);
    };
    await this.open({ fileSystem: { ...files, open } });
    return [...opened].filter((path) => path.endsWith('.log'));
  }

  /** All batches as they are served. */
  async batches(): Promise<string> {
    const { log } = this;
    let text = '';
    for (let offset = log.logStartOffset; offset < log.logEndOffset;) {
      const range = await log.read(offset, 1 << 20, log.logEndOffset);
      text += range.bytes.toString('hex', range.start, range.end);
      offset = range.nextOffset;
    }
    return text;
  }

  epochEnds(count: number) {
    return Array.from({ length: count }, (_, epoch) => this.log.endOfEpoch(epoch));
  }

  get files(): string[] {
    return this.disk.paths().filter((path) => path.endsWith('.log'));
  }

  get features(): unknown {
    return JSON.parse(this.disk.bytesOf('/data/node.json').toString()).features;
  }

  /** The errors that `log verify` reports. */
  async verify(): Promise<string[]> {
    const errors: string[] = [];
    const findings = new Findings(
      ({ severity, message }) => void (severity === 'error' && errors.push(message)),
    );
    const options = { fileSystem: this.disk.process(), directory: this.log.directory };
    await verifyLog({ ...options, index: undefined, compacts: undefined }, findings, emptyInspectionTotals());
    return errors;
  }
}

export async function agedLog(days: number, config: Partial<LogConfig> = {}): Promise<AgedLog> {
  return (await new AgedLog(config).open()).days(days);
}
