// Restores of a hub whose sink stores its cursor in the target. Every kind of such a target must pass every scenario.
import { deepEqual, equal, match } from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'smol-toml';
import { captureCommand } from '../src/cli/run-command.ts';
import { publish } from '../src/features/sinks/sink-hub.ts';
import { startHub, type TestHub } from './hub.ts';
import { temporaryDirectory } from './hub-process.ts';
import { kafkajsOn } from './kafka-clients.ts';
import { eventually } from './wait.ts';

export interface RestoreTarget {
  /** The keys of the sink that select the target. */
  readonly keys: object;
  /** Further keys of its one column, the integer `n`. */
  readonly column?: object;
  values(): Promise<number[]>;
}

type SinkMode = 'repaired' | 'failing' | 'absent';

/** Runs one hub at a time. Each has a name, under which it can be started again. */
export class Hubs {
  readonly #directory = temporaryDirectory();
  readonly #target: RestoreTarget;
  #hub: TestHub | undefined;

  constructor(target: RestoreTarget) {
    this.#target = target;
  }

  /** `repaired` writes that field instead of `n`, `failing` names a column that the target lacks, and `absent` has no sink. */
  async start(name: string, mode?: SinkMode): Promise<void> {
    await this.#hub?.stop();
    const sink = {
      ...this.#target.keys,
      name: 'out',
      topics: ['plant'],
      columns: [
        {
          ...this.#target.column,
          name: mode === 'failing' ? 'other' : 'n',
          from: mode === 'repaired' ? 'value.repaired' : 'value.n',
        },
      ],
      retry_delay_max: '50ms',
      dead_letter_topic: 'letters',
    };
    mkdirSync(this.#path(name), { recursive: true });
    const toml = stringify({ topics: { state_partitions: 1 }, ...(mode !== 'absent' && { sink: [sink] }) });
    this.#hub = await startHub(this.#path(name), toml);
  }

  async backUp(backup: string): Promise<void> {
    await this.run(`backup ${this.#path(`${backup}.tar`)}`);
  }

  /** Restores the backup as the hub `name`, and starts that. */
  async restore(backup: string, name: string, option = '', mode?: SinkMode): Promise<void> {
    mkdirSync(this.#path(name));
    await this.run(`restore ${this.#path(`${backup}.tar`)} ${this.#path(`${name}/data`)} ${option}`.trim());
    await this.start(name, mode);
  }

  /** The sink rejects a negative number until it writes the field `repaired`. */
  async publish(...numbers: number[]): Promise<void> {
    const values = numbers.map((n) => JSON.stringify({ n: n < 0 ? 'bad' : n, repaired: Math.abs(n) }));
    await publish(this.#hub!.broker.hub, 'plant', values);
  }

  /** Publishes the numbers, and waits until the sink has opened its target and has nothing left to write. */
  async write(...numbers: number[]): Promise<void> {
    await this.publish(...numbers);
    await eventually(async () => {
      await this.#capture('sinks flush out');
      return this.view.state === 'running' && this.view.lag === 0;
    });
  }

  /** Commits a transaction with the number, and runs `whileOpen` before that. */
  async transact(n: number, whileOpen = async () => {}): Promise<void> {
    const producer = kafkajsOn(this.#hub!.kafkaPort).producer({ transactionalId: 'a', idempotent: true });
    await producer.connect();
    const transaction = await producer.transaction();
    await transaction.send({ topic: 'plant', messages: [{ value: JSON.stringify({ n }) }] });
    await whileOpen();
    await transaction.commit();
    await producer.disconnect();
    const partition = this.#hub!.broker.hub.topics.partition('plant', 0)!;
    await eventually(() => equal(partition.lastStableOffset, partition.highWatermark));
  }

  /** Commits a transaction, with one backup while it is open, and one between its decision and its marker. */
  async backUpAroundDecision(n: number, open: string, decided: string): Promise<void> {
    const partition = this.#hub!.broker.hub.topics.partition('plant', 0)!;
    const { endTransaction } = partition;
    partition.endTransaction = async (end) => {
      partition.endTransaction = endTransaction;
      await this.backUp(decided);
      return partition.endTransaction(end);
    };
    await this.transact(n, () => this.backUp(open));
  }

  async run(line: string): Promise<void> {
    const { exitCode, err } = await this.#capture(line);
    equal(exitCode, 0, err);
  }

  get view() {
    return this.#hub!.broker.sinks!.list()[0]!;
  }

  async expectRefusal(reason: RegExp): Promise<void> {
    await eventually(() => match(this.view.error ?? '', reason));
  }

  async expectValues(expected: readonly number[]): Promise<void> {
    deepEqual(
      (await this.#target.values()).sort((a, b) => a - b),
      expected,
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#hub?.stop();
    this.#directory.remove();
  }

  #capture(line: string) {
    return captureCommand(line, '', { environment: { POLYLOG_ADMIN: this.#hub!.adminUrl } });
  }

  #path(name: string): string {
    return join(this.#directory.path, name);
  }
}

const range = (first: number, last: number) =>
  Array.from({ length: last - first + 1 }, (_, at) => first + at);

const newerBackup = (option: string) => async (hubs: Hubs) => {
  await hubs.write(1, 2);
  await hubs.backUp('older');
  await hubs.write(3);
  await hubs.backUp('newer');
  await hubs.write(4);
  await hubs.start('original', 'absent');
  await hubs.publish(5, 6);
  await hubs.backUp('newest');
  await hubs.restore('older', 'first', option);
  await hubs.write(7);
  await hubs.restore('newer', 'second', option);
  await hubs.write(8, 9, 10, 11, 12);
  await hubs.restore('newest', 'third', option);
  await hubs.write(13);
  await hubs.expectValues(range(1, 13));
};

/** The first copy aborts a transaction that is committed in the newer backup. */
const openTransaction = (mode?: 'absent') => async (hubs: Hubs) => {
  async function resetIfUnwritten(): Promise<void> {
    if (mode === undefined) return;
    await hubs.expectRefusal(/offsets 1 to 1 of plant-0 may have been written/);
    await hubs.run('sinks reset out --to shift:0');
  }
  await hubs.write(1);
  await hubs.start('original', mode);
  await hubs.transact(2, () => hubs.backUp('older'));
  if (mode === undefined) await hubs.write();
  await hubs.backUp('newer');
  for (const [name, next] of [
    ['first', 3],
    ['second', 4],
  ] as const) {
    await hubs.restore('older', name);
    if (name === 'second') await resetIfUnwritten();
    await hubs.transact(next);
    await hubs.write();
  }
  await hubs.restore('newer', 'third');
  await resetIfUnwritten();
  await hubs.write(5);
  await hubs.expectValues(range(1, 5));
};

/** Each starts with the running hub `original`, and an empty target. */
export const RESTORE_SCENARIOS: Record<string, (hubs: Hubs) => Promise<void>> = {
  'writes each record once if newer backups are restored after an older one': newerBackup(''),
  'writes each record once if those restores skip no offsets': newerBackup('--skip-offsets 0'),
  'does not repeat a transaction that was open in an older backup': openTransaction(),
  'refuses to skip such a transaction if the original has not written it': openTransaction('absent'),

  async 'refuses to skip a transaction that the newer backup has decided, but not marked'(hubs) {
    await hubs.write(1);
    await hubs.start('original', 'absent');
    await hubs.backUpAroundDecision(2, 'older', 'newer');
    await hubs.restore('older', 'first');
    await hubs.transact(3);
    await hubs.write();
    await hubs.restore('newer', 'second');
    await hubs.expectRefusal(/offsets 1 to 1 of plant-0 may have been written/);
    await hubs.run('sinks reset out --to shift:0');
    await hubs.write(4);
    await hubs.expectValues(range(1, 4));
  },

  async 'writes each record once if backups of the original and of its copies alternate'(hubs) {
    await hubs.write(1);
    await hubs.backUp('older');
    await hubs.write(2, 3);
    await hubs.backUp('newer');
    await hubs.restore('older', 'copy');
    await hubs.write(4);
    await hubs.backUp('copy-older');
    await hubs.write(5);
    await hubs.start('copy', 'absent');
    await hubs.publish(6);
    await hubs.backUp('copy-newer');
    await hubs.restore('copy-older', 'copy-of-copy');
    await hubs.write(7);
    await hubs.restore('newer', 'second-copy');
    await hubs.write(8);
    await hubs.restore('copy-newer', 'last');
    await hubs.write(9);
    await hubs.expectValues(range(1, 9));
  },

  async 'writes each record once after a restore of a topic that was deleted'(hubs) {
    await hubs.write(1);
    await hubs.publish(2);
    await hubs.backUp('backup');
    await hubs.write(3);
    await hubs.run('topics delete plant');
    await hubs.restore('backup', 'copy');
    await hubs.write(4);
    await hubs.expectValues(range(1, 4));
  },

  async 'writes each record once after a restore of a backup that was made during an outage'(hubs) {
    await hubs.write(1);
    await hubs.start('original', 'failing');
    await hubs.publish(2);
    await hubs.backUp('backup');
    await hubs.start('original');
    await hubs.write(3);
    await hubs.restore('backup', 'copy');
    await hubs.write(4);
    await hubs.expectValues(range(1, 4));
  },

  async 'does not repeat the dead letters that were redriven after the backup'(hubs) {
    await hubs.write(-1, 2, -3, 4, -5, 6);
    await hubs.backUp('backup');
    await hubs.start('original', 'repaired');
    for (const _ of [1, 3]) {
      await eventually(() => hubs.run('sinks redrive out --limit 1'));
      await hubs.write();
    }
    await hubs.expectValues([1, 2, 3, 4, 6]);
    for (const name of ['copy', 'second-copy']) {
      await hubs.restore('backup', name, '', 'repaired');
      await eventually(() => hubs.run('sinks redrive out'));
      await hubs.write();
      await hubs.expectValues(range(1, 6));
      deepEqual(hubs.view.undismissed, { lost: 0, deadLetters: 0 });
    }
  },

  async 'remembers the records that another copy of the hub has given up'(hubs) {
    await hubs.write(1);
    await hubs.start('original', 'absent');
    await hubs.publish(-2, 3, -4, 5);
    await hubs.backUp('backup');
    await hubs.restore('backup', 'copy');
    await hubs.write();
    const redriveOne = async (expected: number[]) => {
      await eventually(() => hubs.run('sinks redrive out --limit 1'));
      await hubs.write();
      await hubs.expectValues(expected);
    };
    await hubs.start('original', 'repaired');
    await hubs.expectRefusal(/has taken over/);
    await hubs.run('sinks reset out --to shift:0');
    await eventually(() => equal(hubs.view.givenUp, 2));
    await redriveOne([1, 2, 3, 5]);
    await hubs.restore('backup', 'second-copy', '', 'repaired');
    await eventually(() => equal(hubs.view.givenUp, 1));
    await redriveOne(range(1, 5));
  },

  async 'refuses a hub that was replaced, until a reset lets it continue'(hubs) {
    await hubs.write(1);
    await hubs.start('original', 'absent');
    await hubs.publish(2);
    await hubs.backUp('backup');
    await hubs.publish(3);
    await hubs.restore('backup', 'copy');
    await hubs.write(4);
    for (const [name, next] of [
      ['original', 5],
      ['copy', 6],
      ['original', 7],
    ] as const) {
      await hubs.start(name);
      await hubs.publish(next);
      await hubs.expectRefusal(/has taken over .*sinks reset out --to shift:0/);
      await hubs.run('sinks reset out --to shift:0');
      await hubs.write();
      await hubs.expectValues(range(1, next));
    }
  },

  async 'refuses to guess after two restores between which the sink never ran'(hubs) {
    await hubs.write(1);
    await hubs.start('original', 'absent');
    await hubs.publish(2);
    await hubs.backUp('backup');
    await hubs.start('original');
    await hubs.write(3);
    await hubs.restore('backup', 'copy', '', 'absent');
    await hubs.publish(4);
    await hubs.backUp('of-copy');
    await hubs.restore('of-copy', 'copy-of-copy');
    await hubs.expectRefusal(/offsets 1 to 2 of plant-0 may have been written/);
    await hubs.run('sinks reset out --to offset:2 --topic plant --partition 0');
    await hubs.write(5);
    await hubs.expectValues(range(1, 5));
  },
};
