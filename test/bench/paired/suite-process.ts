// Runs one build's rows in a process of its own, because some rows import the store instead of starting a hub.
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { kafkaToolJars } from '../../interop/kafka-tools.ts';
import type { Result } from '../scenario.ts';
import type { SuiteName } from '../suites.ts';

export interface SuiteSettings {
  readonly suite: SuiteName;
  readonly scale: number;
  readonly gib: number;
}

export type Request = { readonly type: 'open'; readonly row: string } | { readonly type: 'round' | 'close' };
export type Reply = { readonly result: Result } | { readonly error: string };

export class SuiteProcess {
  readonly #name: string;
  readonly #directory = temporaryDirectory().path;
  readonly #child: ChildProcess;
  readonly #exited: Promise<Reply[]>;

  constructor(name: string, checkout: string, settings: SuiteSettings) {
    this.#name = name;
    // Under root, PostgreSQL runs as another user, who must reach its data below this directory.
    chmodSync(this.#directory, 0o711);
    const server = join(checkout, 'test', 'bench', 'paired', 'suite-server.ts');
    // Both builds use this checkout's jars, and `stop` also removes what a failed row leaves in its temporary directory.
    const env = { ...process.env, POLYLOG_KAFKA_LIBS: kafkaToolJars, TMPDIR: this.#directory };
    this.#child = fork(server, [JSON.stringify(settings)], {
      cwd: checkout,
      env,
    });
    this.#exited = once(this.#child, 'exit').then(([code, signal]) => [
      { error: `exited with ${signal ?? code}` },
    ]);
  }

  /** Only one request may be pending. */
  async request(request: Request): Promise<Result> {
    // If the channel is closed, the exit provides the reply.
    this.#child.send(request, () => {});
    const [reply] = (await Promise.race([once(this.#child, 'message'), this.#exited])) as [Reply];
    if ('error' in reply) throw new Error(`${this.#name}: ${reply.error}`);
    return reply.result;
  }

  async stop(): Promise<void> {
    if (this.#child.connected) this.#child.disconnect();
    await this.#exited;
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 5 });
  }
}
