// An in-process hub with security enabled, and helpers to log in and call APIs by name.
import assert from 'node:assert/strict';
import { stringify } from 'smol-toml';
import { afterAll, beforeAll, onTestFinished } from 'vitest';
import { APIS } from '../../../../protocols/kafka/apis.ts';
import { errorName } from '../../../../protocols/kafka/error-codes.ts';
import type { MessageInput, MessageValue } from '../../../../protocols/kafka/wire/message.ts';
import type { Fields } from '../../../../protocols/kafka/wire/schema.ts';
import type { AccessRule, Hub } from '../../../../protocols/port/index.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { type ApiMessages, KafkaSocket } from '../../../helpers/kafka-socket.ts';
import { type SecureHub, startSecureHub, TEST_ACTOR } from '../../../helpers/secure-hub.ts';
import { ALL_MESSAGES } from '../messages/all-messages.ts';
import { createTokenIssuer, type TokenIssuer } from './token-issuer.ts';

type Messages = typeof ALL_MESSAGES;
type NameOf<Key> = Key extends `${infer Name}Request` ? Name : never;
export type ApiName = NameOf<keyof Messages>;
export type RequestOf<Name extends ApiName> = MessageInput<Messages[`${Name}Request`]>;

export const PASSWORD = 'correct horse';
export const ROLES = ['admin', 'operator', 'viewer'] as const;
export const ANY_ACL = {
  resourceTypeFilter: 1,
  resourceNameFilter: null,
  patternTypeFilter: 1,
  principalFilter: null,
  hostFilter: null,
  operation: 1,
  permissionType: 1,
};

/** Sends a request, by default in the latest version. */
export function send<Name extends ApiName>(
  socket: KafkaSocket,
  name: Name,
  request: RequestOf<Name>,
  version?: number,
): Promise<MessageValue<Messages[`${Name}Response`]>> {
  const { key, max } = APIS.findLast((api) => api.name === name)!;
  // The signature ties the request and response types to the name.
  const messages: unknown = {
    key,
    request: ALL_MESSAGES[`${name}Request`],
    response: ALL_MESSAGES[`${name}Response`],
  };
  return socket.request(messages as ApiMessages<Fields, Fields>, version ?? max, request as never) as never;
}

/** The distinct errors anywhere in a response. */
export function errorsIn(response: unknown): string[] {
  const codes = [...JSON.stringify(response).matchAll(/"(?:errorCode|partitionErrorCode)":(-?[1-9]\d*)/g)];
  return [...new Set(codes.map(([, code]) => errorName(Number(code))))];
}

export const plain = (user: string, password = PASSWORD): Buffer => Buffer.from(`\0${user}\0${password}`);

export async function authenticate(socket: KafkaSocket, authBytes: Buffer, mechanism = 'PLAIN') {
  assert.deepEqual(errorsIn(await send(socket, 'SaslHandshake', { mechanism })), []);
  return send(socket, 'SaslAuthenticate', { authBytes });
}

/** A rule for the user alice. */
export function rule(
  effect: AccessRule['effect'],
  operation: AccessRule['operations'][number],
  kind: AccessRule['kind'],
  name = '*',
): AccessRule {
  return { user: 'alice', effect, operations: [operation], kind, name, prefixed: false };
}

/** Runs for the whole test file. It has a user named after each role, and alice, who has none. */
export class SecureKafka {
  #running!: SecureHub;
  tokens!: TokenIssuer;

  constructor() {
    const directory = temporaryDirectory();
    beforeAll(async () => {
      this.tokens = await createTokenIssuer(directory.path);
      const kafka = { protocol: 'kafka', bind: '127.0.0.1:0' } as const;
      const config = stringify({
        server: { data_dir: 'data' },
        listener: [
          { ...kafka, name: 'sasl', auth: ['plain', 'scram-sha-256', 'jwt'] },
          { ...kafka, name: 'optional', auth: ['plain'], anonymous: true },
          { ...kafka, name: 'open', anonymous: true },
        ],
        security: { login_backoff_max: '0s', jwt: this.tokens.config },
        user: [
          ...ROLES.map((role) => ({ name: role, role, password: PASSWORD })),
          { name: 'alice', password: PASSWORD },
        ],
        access: [{ user: 'declared', allow: ['read'], topic: 'declared' }],
      });
      this.#running = await startSecureHub(config, { directory: directory.path });
    });
    afterAll(async () => {
      await this.#running.stop();
      directory.remove();
    });
  }

  get hub(): Hub {
    return this.#running.hub;
  }

  port(listener = 'sasl'): number {
    return this.#running.port(listener);
  }

  connect(listener?: string): Promise<KafkaSocket> {
    return KafkaSocket.connect(this.port(listener));
  }

  async logIn(user: string): Promise<KafkaSocket> {
    const socket = await this.connect();
    assert.deepEqual(errorsIn(await authenticate(socket, plain(user))), []);
    return socket;
  }

  async createTopic(name: string, partitions = 1): Promise<string> {
    await this.hub.topics.create({ name, partitions, replicationFactor: -1, config: {} });
    return this.hub.topics.get(name)!.topicId;
  }

  /** Adds rules until the end of the test. */
  async addRules(...rules: AccessRule[]): Promise<void> {
    onTestFinished(() => this.clearRules());
    assert(!('error' in (await this.hub.rules.add(TEST_ACTOR, rules))));
  }

  async clearRules(): Promise<void> {
    const added = this.hub.rules.list().filter(({ source }) => source === 'runtime');
    await this.hub.rules.remove(
      TEST_ACTOR,
      added.map(({ id }) => id),
    );
  }
}
