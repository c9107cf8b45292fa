// Measures several systems in turns. Each has a process for its clients, because together they would exceed the limit on
// open files of one.
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { automaticIoThreads } from '../../../src/config/io-threads.ts';
import { printJson } from '../report.ts';
import { formatNumber, median } from '../statistics.ts';
import { NO_LATENCY } from '../stolen-time.ts';
import type { Figures, Stage } from './stages.ts';

/** The threads of `"auto"` on a machine with many cores. */
export const DEFAULT_IO_THREADS = automaticIoThreads(Infinity, Infinity);

export interface Setup {
  readonly name: string;
  readonly servers:
    | { readonly nodes: number; readonly ioThreads: number }
    /** Mosquitto, Kafka and a connector. */
    | { readonly kafkaHeapMiB: number };
  readonly isSecured: boolean;
  readonly devices: number;
  readonly rate: number;
  readonly sensors: number;
}

export class System {
  readonly name: string;
  /** The figures of each round. */
  readonly rounds: Figures[] = [];
  readonly #child: ChildProcess;
  readonly #exit: Promise<unknown>;

  private constructor(setup: Setup) {
    this.name = setup.name;
    this.#child = fork(join(import.meta.dirname, 'system-clients.ts'), [JSON.stringify(setup)]);
    this.#exit = once(this.#child, 'exit');
  }

  /** Resolves when the fleet has connected. */
  static async start(setup: Setup): Promise<System> {
    const system = new System(setup);
    await system.#reply();
    return system;
  }

  run(stage: Stage, durationMs = 0): Promise<Figures> {
    this.#child.send([stage, durationMs]);
    return this.#reply();
  }

  async close(): Promise<void> {
    if (this.#child.connected) this.#child.disconnect();
    await this.#exit;
  }

  async #reply(): Promise<Figures> {
    const [figures] = (await Promise.race([once(this.#child, 'message'), this.#exit.then(() => [])])) ?? [];
    if (figures === undefined) throw new Error(`The clients of "${this.name}" have failed.`);
    return figures;
  }
}

/** The systems alternate, so that a change in the machine's speed affects all of them. Prints a line of JSON for each turn. */
export async function measureInTurns(
  systems: readonly System[],
  stage: Stage,
  rounds: number,
  durationMs?: number,
): Promise<void> {
  for (let round = 0; round < rounds; round++)
    for (const system of systems) {
      const figures = await system.run(stage, durationMs);
      printJson({ system: system.name, round, ...figures });
      system.rounds[round] = { ...system.rounds[round], ...figures };
    }
}

/** Prints the median and the range of each figure, over the rounds that report it. */
export function printTable(systems: readonly System[]): void {
  const printRow = (cells: readonly string[]) => process.stdout.write(`| ${cells.join(' | ')} |\n`);
  const cellOf = ({ rounds }: System, label: string): string => {
    const values = rounds.flatMap((figures) => figures[label] ?? []);
    if (values.length === 0) return NO_LATENCY;
    const [middle, lowest, highest] = [median(values), Math.min(...values), Math.max(...values)];
    return `${formatNumber(middle)} (${formatNumber(lowest)}–${formatNumber(highest)})`;
  };
  printRow(['Measurement', ...systems.map(({ name }) => name)]);
  printRow(Array(systems.length + 1).fill('---'));
  for (const label of new Set(systems.flatMap(({ rounds }) => rounds.flatMap(Object.keys))))
    printRow([label, ...systems.map((system) => cellOf(system, label))]);
}
