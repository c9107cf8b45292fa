// A program is a declarative list of requests. In a request, `$name` is replaced by a value saved from an earlier
// response, and `$id:TOPIC` by the topic ID.
import type { Answer, ApiName } from './broker-client.ts';
import { BrokerClient } from './broker-client.ts';

export interface Request {
  readonly api: ApiName;
  readonly version: number;
  readonly send: Readonly<Record<string, unknown>>;
  /** Connection name. A request that blocks needs its own connection. */
  readonly on?: string;
  /** Saves response fields for later requests. Maps a variable name to a path such as `members.0.memberId`. */
  readonly keep?: Readonly<Record<string, string>>;
  /** Defers the response until an `await` step with this name. */
  readonly later?: string;
  /** Retries while the response contains a NOT_READY error code. */
  readonly patient?: true;
  /** Marks a setup request whose response is not compared. */
  readonly uncompared?: true;
  /** Retries until the response field has this value, because Kafka applies changes asynchronously. */
  readonly until?: readonly [path: string, value: unknown];
}

export type Step = Request | { readonly await: string };

export interface Program {
  readonly name: string;
  readonly steps: readonly Step[];
}

export interface Played {
  /** Program name, step number, API and version. */
  readonly label: string;
  readonly answer: Answer;
}

/** Transient errors returned while a coordinator loads or a new topic propagates. */
const NOT_READY: ReadonlySet<unknown> = new Set([3, 5, 6, 14, 15, 16, 41, 100]);
const ATTEMPTS = 200;
const PAUSE_MS = 50;

export async function play(program: Program, port: number): Promise<Played[]> {
  const clients = new Map<string, BrokerClient>();
  const variables = new Map<string, unknown>();
  const pending = new Map<string, { label: string; step: Request; answer: Promise<Answer> }>();
  const results: Played[] = [];

  const record = (label: string, { keep = {}, uncompared }: Request, answer: Answer): void => {
    for (const [name, path] of Object.entries(keep)) variables.set(name, fieldAt(answer, path));
    if (uncompared !== true) results.push({ label, answer });
  };
  const sendStep = async (step: Request): Promise<Answer> => {
    const name = step.on ?? 'first';
    let client = clients.get(name);
    if (client === undefined || client.closed) {
      client = await BrokerClient.connect(port);
      clients.set(name, client);
    }
    return client.ask(step.api, step.version, substitute(step.send, variables) as Request['send']);
  };

  try {
    for (const [index, step] of program.steps.entries()) {
      if ('await' in step) {
        const waited = pending.get(step.await);
        if (waited === undefined)
          throw new Error(`${program.name}: no deferred request named "${step.await}"`);
        pending.delete(step.await);
        record(waited.label, waited.step, await waited.answer);
        continue;
      }
      const label = `${program.name} #${index} ${step.api} v${step.version}`;
      const pendingResponse = sendWithRetry(step, () => sendStep(step));
      if (step.later === undefined) record(label, step, await pendingResponse);
      else pending.set(step.later, { label, step, answer: pendingResponse });
    }
    if (pending.size > 0) throw new Error(`${program.name}: ${[...pending.keys()]} is never awaited`);
    return results;
  } finally {
    for (const client of clients.values()) client.close();
  }
}

async function sendWithRetry({ patient, until }: Request, sendStep: () => Promise<Answer>): Promise<Answer> {
  for (let attempt = 1; ; attempt++) {
    const answer = await sendStep();
    const isReady = patient !== true || !hasNotReadyError(answer);
    const isSeen = until === undefined || fieldAt(answer, until[0]) === until[1];
    if (attempt === ATTEMPTS || (isReady && isSeen)) return answer;
    await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
  }
}

function hasNotReadyError(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  return Object.entries(value).some(
    ([name, field]) => (name === 'errorCode' && NOT_READY.has(field)) || hasNotReadyError(field),
  );
}

function fieldAt(answer: Answer, path: string): unknown {
  let field: unknown = answer;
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
