// A program is a declarative list of requests. In a request, `$name` is replaced by a value saved from an earlier
// response, and `$id:TOPIC` by the topic ID.

import { KafkaSocket } from '../../helpers/kafka-socket.ts';
import type { ApiName, BrokerResponse } from './broker-client.ts';
import { call } from './broker-client.ts';

export interface Request {
  readonly api: ApiName;
  readonly version: number;
  readonly send: Readonly<Record<string, unknown>>;
  /** Connection name. A request that blocks needs its own connection. */
  readonly on?: string;
  /** Saves response fields for later requests. Maps a variable name to a path such as `members.0.memberId`. */
  readonly save?: Readonly<Record<string, string>>;
  /** Defers the response until an `await` step with this name. */
  readonly deferAs?: string;
  /** Retries while the response contains a NOT_READY error code. */
  readonly retryUntilReady?: true;
  /** Marks a setup request whose response is not compared. */
  readonly setupOnly?: true;
  /** Retries until the response field has this value, because Kafka applies changes asynchronously. */
  readonly until?: readonly [path: string, value: unknown];
}

export type Step = Request | { readonly await: string };

export interface Program {
  readonly name: string;
  readonly steps: readonly Step[];
}

export interface StepResult {
  /** Program name, step number, API and version. */
  readonly label: string;
  readonly response: BrokerResponse;
}

/** Transient errors returned while a coordinator loads or a new topic propagates. */
const NOT_READY: ReadonlySet<unknown> = new Set([3, 5, 6, 14, 15, 16, 41, 100]);
const ATTEMPTS = 200;
const PAUSE_MS = 50;

export async function runProgram(program: Program, port: number): Promise<StepResult[]> {
  const clients = new Map<string, KafkaSocket>();
  const variables = new Map<string, unknown>();
  const pending = new Map<string, { label: string; step: Request; response: Promise<BrokerResponse> }>();
  const results: StepResult[] = [];

  const record = (label: string, { save = {}, setupOnly }: Request, response: BrokerResponse): void => {
    for (const [name, path] of Object.entries(save)) variables.set(name, fieldAt(response, path));
    if (setupOnly !== true) results.push({ label, response });
  };
  const sendStep = async (step: Request): Promise<BrokerResponse> => {
    const name = step.on ?? 'first';
    let client = clients.get(name);
    if (client === undefined || client.socket.closed) {
      client = await KafkaSocket.open(port);
      clients.set(name, client);
    }
    return call(client, step.api, step.version, substitute(step.send, variables) as Request['send']);
  };

  try {
    for (const [index, step] of program.steps.entries()) {
      if ('await' in step) {
        const waited = pending.get(step.await);
        if (waited === undefined)
          throw new Error(`${program.name}: no deferred request named "${step.await}"`);
        pending.delete(step.await);
        record(waited.label, waited.step, await waited.response);
        continue;
      }
      const label = `${program.name} #${index} ${step.api} v${step.version}`;
      const pendingResponse = sendWithRetry(step, () => sendStep(step));
      if (step.deferAs === undefined) record(label, step, await pendingResponse);
      else pending.set(step.deferAs, { label, step, response: pendingResponse });
    }
    if (pending.size > 0) throw new Error(`${program.name}: ${[...pending.keys()]} is never awaited`);
    return results;
  } finally {
    for (const client of clients.values()) client.socket.destroy();
  }
}

async function sendWithRetry(
  { retryUntilReady, until }: Request,
  sendStep: () => Promise<BrokerResponse>,
): Promise<BrokerResponse> {
  for (let attempt = 1; ; attempt++) {
    const response = await sendStep();
    const isReady = retryUntilReady !== true || !hasNotReadyError(response);
    const isSeen = until === undefined || fieldAt(response, until[0]) === until[1];
    if (attempt === ATTEMPTS || (isReady && isSeen)) return response;
    await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
  }
}

function hasNotReadyError(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  return Object.entries(value).some(
    ([name, field]) => (name === 'errorCode' && NOT_READY.has(field)) || hasNotReadyError(field),
  );
}

function fieldAt(response: BrokerResponse, path: string): unknown {
  let field: unknown = response;
  for (const name of path.split('.')) {
    if (typeof field !== 'object' || field === null) return undefined;
    field = (field as Readonly<Record<string, unknown>>)[name];
  }
  return field;
}

function substitute(value: unknown, variables: ReadonlyMap<string, unknown>): unknown {
  if (typeof value === 'string' && value.startsWith('$')) {
    const found = variables.get(value.slice(1));
    if (found === undefined) throw new Error(`variable ${value} was not saved by an earlier step`);
    return found;
  }
  if (Array.isArray(value)) return value.map((item) => substitute(item, variables));
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return value;
  return Object.fromEntries(
    Object.entries(value).map(([name, field]) => [name, substitute(field, variables)]),
  );
}
