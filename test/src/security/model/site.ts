// A generated fleet in the test process, and its administrator's interfaces.
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'smol-toml';
import { expect, onTestFinished } from 'vitest';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { KafkaSocket } from '../../../helpers/kafka-socket.ts';
import { registryAt } from '../../../helpers/schema-registry.ts';
import { type SecureHub, startSecureHub } from '../../../helpers/secure-hub.ts';
import { eventually } from '../../../helpers/wait.ts';
import { authenticate, errorsIn, plain, send } from '../../../protocols/kafka/security/secure-kafka.ts';
import { basic } from '../../admin/secured-fixture.ts';
import { captureCommand } from '../../cli/run-command.ts';
import { DECLARED_USER, IMPORTS, type Model } from './model.ts';

const AUTH = ['plain', 'scram-sha-256', 'scram-sha-512'];
const DEVICE_FILES = ['devices.json', 'devices.json.history'];

export class Site {
  readonly startedAtMs = Date.now();
  readonly #model: Model;
  readonly #directory = temporaryDirectory();
  #hub!: SecureHub;

  private constructor(model: Model) {
    this.#model = model;
  }

  static async open(model: Model): Promise<Site> {
    const site = new Site(model);
    await captureCommand('init --fleet', '', { workingDirectory: site.#directory.path });
    mkdirSync(site.#path('nas'));
    site.#generated = site
      .read('polylog.toml')
      .replace(/127\.0\.0\.1:\d+/g, '127.0.0.1:0')
      .replace('[security]\n', '[security]\nlogin_backoff_max = "0s"\n');
    await site.#start();
    onTestFinished(() => site.#hub.stop().finally(site.#directory.remove));
    const registry = registryAt(site.url, site.#admin.authorization);
    const register = async (subject, text, references = []) => {
      const body = { schemaType: 'PROTOBUF', schema: `syntax = "proto3"; ${text}`, references };
      expect((await registry(`POST /subjects/${subject}/versions`, body)).status).toBe(200);
    };
    for (const [topic, file] of Object.entries(IMPORTS)) {
      await register(file, `message Of${topic} {}`);
      await register(`${topic}-value`, `import "${file}"; message Value {}`, [
        { name: file, subject: file, version: 1 },
      ]);
    }
    return site;
  }

  #generated = '';

  get url(): string {
    return `http://127.0.0.1:${this.#hub.port('local')}`;
  }

  port(protocol: 'mqtt' | 'kafka'): number {
    return this.#hub.port(`model-${protocol}`);
  }

  read(file: string): string {
    return readFileSync(this.#path(file), 'utf8');
  }

  async restart(): Promise<void> {
    await this.#hub.stop();
    await this.#start();
  }

  /** Returns the function that replaces the hub with that point. The old logins come with the device files of their time. */
  async takePoint(): Promise<(hasOldLogins: boolean) => Promise<void>> {
    const { id } = await this.api('POST backups');
    const files = DEVICE_FILES.map((file) => [file, existsSync(this.#path(file)) && this.read(file)]);
    return async (hasOldLogins) => {
      await this.#hub.stop();
      rmSync(this.#path('data'), { recursive: true });
      const { exitCode, err } = await captureCommand(
        `restore ${this.#target} data --from ${id}${hasOldLogins ? ' --old-logins' : ''}`,
        '',
        { workingDirectory: this.#directory.path },
      );
      expect(exitCode, err).toBe(0);
      if (!hasOldLogins) expect(err).toBe('');
      for (const [file, text] of hasOldLogins ? files : [])
        if (text === false) rmSync(this.#path(file), { force: true });
        else writeFileSync(this.#path(file), text);
      await this.#start();
      await eventually(() =>
        expect(this.#hub.broker.hub.users.deviceLogins.customers.unsettled()).toEqual([]),
      );
    };
  }

  /** Applies the model's declared user and rules. */
  async reload(): Promise<void> {
    await this.#hub.reload(this.#config());
  }

  cli(command: string, input = '') {
    const environment = { POLYLOG_ADMIN: this.url, POLYLOG_USER: 'admin', POLYLOG_PASSWORD: this.#password };
    return captureCommand(command, input, { workingDirectory: this.#directory.path, environment });
  }

  async api(route: string, body?: object, headers: object = this.#admin) {
    const [method, path] = route.split(' ');
    const response = await fetch(`${this.url}/api/v1/${path}`, {
      method,
      headers: { ...headers, ...(body && { 'content-type': 'application/json' }) },
      body: body && JSON.stringify(body),
    });
    const text = await response.text();
    expect(response.ok, `${route}: ${text}`).toBe(true);
    return text && JSON.parse(text);
  }

  signIn(user: string, password: string): Promise<Response> {
    return fetch(`${this.url}/api/v1/auth/login`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ user, password }),
    });
  }

  /** Sends a request as the dashboard does, with a session cookie. */
  async dashboard(route: string, body?: object) {
    const response = await this.signIn('admin', this.#password);
    const cookie = response.headers.get('set-cookie')!.split(';')[0];
    return this.api(route, body, { cookie, 'x-csrf-token': (await response.json()).csrfToken });
  }

  async kafka(name, request): Promise<void> {
    const socket = await KafkaSocket.open(this.port('kafka'));
    await authenticate(socket, plain('admin', this.#password));
    expect(errorsIn(await send(socket, name, request))).toEqual([]);
    socket.socket.destroy();
  }

  #path(file: string): string {
    return join(this.#directory.path, file);
  }

  get #target(): string {
    return `file://${this.#path('nas')}`;
  }

  get #password(): string {
    return this.read('admin.password').trim();
  }

  get #admin() {
    return basic('admin', this.#password);
  }

  async #start(): Promise<void> {
    this.#hub = await startSecureHub(this.#config(), { directory: this.#directory.path });
  }

  #config(): string {
    const user = this.#model.users.get(DECLARED_USER);
    const rules = this.#model.rules.filter(({ isDeclared }) => isDeclared);
    const access = rules.map(({ user, effect, operation, kind, name }) => ({
      user,
      [effect]: [operation],
      [kind]: name,
    }));
    return `${this.#generated}\n${stringify({
      backup: { url: this.#target, interval: '1h' },
      listener: ['mqtt', 'kafka'].map((protocol) => ({
        name: `model-${protocol}`,
        protocol,
        bind: '127.0.0.1:0',
        auth: AUTH,
      })),
      ...(user && { user: [{ name: DECLARED_USER, password: user.passwords.PLAIN, role: user.role }] }),
      ...(access.length > 0 && { access }),
    })}`;
  }
}
