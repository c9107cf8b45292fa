// A hub of one checkout, with the interfaces that users call.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'smol-toml';
import { run } from '../../helpers/child.ts';
import { type HubProcess, hubConfigText, startConfiguredHub } from '../../helpers/hub-process.ts';
import { inParallel } from '../mqtt-work.ts';
import { builtProgramOf } from '../paired/other-checkout.ts';

const RECORDS_PER_REQUEST = 5000;
export const TIMEOUT_MS = 180_000;

export interface Step {
  /** Measures `work`, which asserts its result. */
  once(name: string, work: () => Promise<unknown>): Promise<void>;
  /** The same for work that changes nothing. Reports the cheapest of three runs. */
  read(name: string, work: () => Promise<unknown>): Promise<void>;
}

export interface Feature {
  /** The number of items in the small case. */
  readonly size: number;
  run(site: Site, size: number, step: Step): Promise<void>;
}

export class Site {
  readonly checkout: string;
  readonly directory: string;
  /** The processes whose CPU time counts, beside that of the commands. */
  pids: number[] = [];
  hub!: HubProcess;
  #login: Record<string, string> = {};

  constructor(checkout: string, directory: string) {
    this.checkout = checkout;
    this.directory = directory;
  }

  start(settings: object = {}): Promise<void> {
    return this.startWith(this.#configText(settings));
  }

  async reload(settings: object): Promise<void> {
    this.write('polylog.toml', this.#configText(settings));
    assert((await this.json('/api/v1/config:reload', 'POST')).ok);
  }

  #configText(settings: object): string {
    return hubConfigText(join(this.directory, 'data'), stringify(settings));
  }

  async startWith(toml: string): Promise<void> {
    this.hub = await startConfiguredHub(
      this.directory,
      this.write('polylog.toml', toml),
      [],
      builtProgramOf(this.checkout),
    );
    this.pids = [this.hub.pid];
  }

  logIn(user: string, password: string): void {
    this.#login = { POLYLOG_USER: user, POLYLOG_PASSWORD: password };
  }

  write(name: string, text: string): string {
    writeFileSync(join(this.directory, name), text);
    return join(this.directory, name);
  }

  /** A path without a leading slash is below /api/v1/. A body that is text is sent as NDJSON. */
  async text(path: string, method = 'GET', body?: object | string): Promise<string> {
    const { POLYLOG_USER: user, POLYLOG_PASSWORD: password } = this.#login;
    const response = await fetch(new URL(path, `${this.hub.adminUrl}/api/v1/`), {
      method,
      headers: {
        ...(body && { 'content-type': `application/${typeof body === 'string' ? 'x-ndjson' : 'json'}` }),
        ...(user && { authorization: `Basic ${btoa(`${user}:${password}`)}` }),
      },
      body: typeof body === 'object' ? JSON.stringify(body) : body,
    });
    const text = await response.text();
    assert(response.ok, `${method} ${path}: ${response.status} ${text}`);
    return text;
  }

  async json(path: string, method = 'GET', body?: object) {
    return JSON.parse(await this.text(path, method, body));
  }

  /** Returns the items of every page. */
  async list(path: string) {
    const url = new URL(path, `${this.hub.adminUrl}/api/v1/`);
    url.searchParams.set('limit', '1000');
    const items = [];
    for (;;) {
      const page = await this.json(url.href);
      items.push(...page.items);
      if (page.next === null) return items;
      url.searchParams.set('cursor', page.next);
    }
  }

  async produce(topic: string, records: readonly object[]): Promise<void> {
    for (let from = 0; from < records.length; from += RECORDS_PER_REQUEST)
      await this.text(
        `topics/${topic}/records`,
        'POST',
        ndjson(records.slice(from, from + RECORDS_PER_REQUEST)),
      );
  }

  /** Runs the CLI, and returns the lines of its output. */
  async cli(command: string | readonly string[], input = ''): Promise<string[]> {
    const words = typeof command === 'string' ? command.split(' ') : command;
    const output = await run(process.execPath, [builtProgramOf(this.checkout), ...words], {
      input,
      workingDirectory: this.directory,
      timeoutMs: TIMEOUT_MS,
      environment: {
        ...(this.hub && { POLYLOG_ADMIN: this.hub.adminUrl, POLYLOG_MQTT: `127.0.0.1:${this.hub.mqttPort}` }),
        ...this.#login,
      },
    });
    return linesOf(output.toString());
  }
}

export const linesOf = (text: string): string[] => text.split('\n').filter(Boolean);
export const ndjson = (items: readonly object[]): string =>
  items.map((item) => JSON.stringify(item)).join('\n');

export const times = <T>(length: number, make: (index: number) => T): T[] =>
  Array.from({ length }, (_none, index) => make(index));

/** Calls `work` for each index, as a script with 16 requests in flight does. */
export const each = (count: number, work: (index: number) => Promise<unknown>): Promise<void> =>
  inParallel(count, 16, async (index) => void (await work(index)));

export async function hasLength(items: Promise<{ length: number }>, expected: number): Promise<void> {
  assert.equal((await items).length, expected);
}
