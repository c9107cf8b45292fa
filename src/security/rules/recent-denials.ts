// Remembers the denials whose cause a client cannot see. MQTT 3 has no negative acknowledgement, no version reports a
// discarded will, and Kafka's Metadata response cannot name the missing `create` right.
import { truncate } from '../../../protocols/access/audit.ts';
import { extendPrincipal } from '../../../protocols/access/principals.ts';
import { isBridgeStateTopic } from '../../../protocols/mapping/bridge-names.ts';
import type {
  AccessDecision,
  ClientDenials,
  Clock,
  Denial,
  DenialDetails,
  DenialLog,
  Operation,
  Principal,
  RuleAdmin,
  RuleKind,
} from '../../../protocols/port/index.ts';

const CLIENTS_MAX = 5000;
const CLIENTS_PER_USER_MAX = 500;
const DENIALS_PER_CLIENT_MAX = 4;
/** A request that is denied again and again is stored only this often. */
const REPORT_PERIOD_MS = 5 * 60_000;

interface Entry extends Pick<Denial, 'operation' | 'kind' | 'name'> {
  count: number;
  hasPayload: boolean;
  isExpected: boolean;
  atMs: number;
  /** The rules' version for which `reason` was computed; 0 if it has not been. */
  version: number;
  reason: string | undefined;
}

interface Client extends Omit<ClientDenials, 'requests'> {
  /** Oldest first. */
  readonly entries: Entry[];
  /** The period of the last call of the listener, and the calls in it. */
  reportPeriod: number;
  reportCount: number;
  isReported: boolean;
}

export class RecentDenials implements DenialLog {
  /** The denied publishes, subscriptions, wills and client IDs of MQTT clients, unless they were expected. */
  mqttCount = 0;
  readonly #clock: Clock;
  readonly #explain: RuleAdmin['explain'];
  /** Both collections are in order of the last denial. */
  readonly #clients = new Set<Client>();
  readonly #byUser = new Map<string, Map<string | undefined, Client>>();
  #listener: Parameters<DenialLog['follow']>[0] | undefined;

  constructor(clock: Clock, explain: RuleAdmin['explain']) {
    this.#clock = clock;
    this.#explain = explain;
  }

  add(
    principal: Principal,
    operation: Operation,
    kind: RuleKind,
    fullName: string,
    { hasPayload = false, isExpected = false }: DenialDetails = {},
  ): void {
    if (!isTracked(principal, operation, kind, fullName)) return;
    if (principal.clientId !== undefined && !isExpected) this.mqttCount++;
    const client = this.#touch(principal);
    const { entries } = client;
    const name = truncate(fullName);
    const index = entries.findIndex(
      (entry) => entry.name === name && entry.operation === operation && entry.kind === kind,
    );
    const entry =
      index < 0
        ? {
            operation,
            kind,
            name: copyOf(name),
            count: 0,
            hasPayload,
            isExpected,
            atMs: 0,
            version: 0,
            reason: undefined,
          }
        : entries.splice(index, 1)[0]!;
    const isNew = index < 0 || (hasPayload && !entry.hasPayload);
    entry.count++;
    entry.hasPayload ||= hasPayload;
    entry.isExpected = isExpected;
    entry.atMs = this.#clock.now();
    if (entries.push(entry) > DENIALS_PER_CLIENT_MAX) {
      // A subscription is denied only once, so neither a stream of denied publishes nor expected denials may displace it.
      const oldestAlike = entries.findIndex((other) => other !== entry && other.operation === operation);
      const oldestExpected = entries.findIndex((other) => other.isExpected);
      entries.splice(oldestExpected >= 0 ? oldestExpected : Math.max(0, oldestAlike), 1);
    }
    // A denied client ID refuses the connection, and is stored as that refusal.
    if (kind === 'client-id') return;
    const period = Math.floor(entry.atMs / REPORT_PERIOD_MS);
    if (period !== client.reportPeriod) Object.assign(client, { reportPeriod: period, reportCount: 0 });
    client.isReported = false;
    if (client.reportCount < (isNew ? DENIALS_PER_CLIENT_MAX : 1)) this.#report(client);
  }

  follow(listener: (clientId: string, denials: ClientDenials) => void): () => void {
    this.#listener = listener;
    return () => {
      for (const client of this.#clients) if (!client.isReported) this.#report(client);
      this.#listener = undefined;
    };
  }

  restore({ principal, hasLoginRules, requests }: ClientDenials): void {
    const known = this.#byUser.get(principal.name)?.get(principal.clientId)?.entries ?? [];
    const leadMs = (requests.at(-1)?.atMs ?? 0) - (known.at(-1)?.atMs ?? 0);
    if (leadMs < 0 || (leadMs === 0 && requests.length <= known.length)) return;
    const entries = requests.map((request) => ({ ...request, version: 0, reason: undefined }));
    Object.assign(this.#touch(principal), { hasLoginRules, entries });
  }

  #report(client: Client): void {
    const { principal, hasLoginRules, entries } = client;
    client.reportCount++;
    client.isReported = true;
    const requests = entries.map(({ version: _version, reason: _reason, ...request }) => request);
    if (principal.clientId !== undefined)
      this.#listener?.(principal.clientId, { principal, hasLoginRules, requests });
  }

  /** Newest client first. Each denial is explained once for each `version` of the rules. */
  *list(version: number, onlyClientId?: string): Generator<Denial> {
    const wanted = onlyClientId && truncate(onlyClientId);
    for (const { principal, hasLoginRules, entries } of [...this.#clients].reverse()) {
      const { name: user, clientId } = principal;
      if (wanted !== undefined && clientId !== wanted) continue;
      for (const entry of entries.toReversed()) {
        const { operation, kind, name, count, hasPayload, isExpected, atMs } = entry;
        if (entry.version !== version)
          entry.reason = hasLoginRules
            ? `the rules of its login do not allow this ${describeRequest(entry)}`
            : reasonOf(entry, this.#explain(principal, operation, kind, name));
        entry.version = version;
        yield {
          user,
          clientId,
          operation,
          kind,
          name,
          count,
          hasPayload,
          isExpected,
          atMs,
          reason: entry.reason,
        };
      }
    }
  }

  #touch(principal: Principal): Client {
    const clientId = principal.clientId && truncate(principal.clientId);
    const own = this.#byUser.get(principal.name) ?? new Map<string | undefined, Client>();
    const previous = own.get(clientId);
    if (previous !== undefined) this.#remove(previous);
    else if (own.size >= CLIENTS_PER_USER_MAX) this.#remove(own.values().next().value!);
    else if (this.#clients.size >= CLIENTS_MAX) this.#remove(this.#clients.values().next().value!);
    // Rules can depend on the address.
    const client =
      previous?.principal.remoteAddress === principal.remoteAddress
        ? previous
        : newClient(principal, clientId);
    this.#byUser.set(principal.name, own.set(client.principal.clientId, client));
    this.#clients.add(client);
    return client;
  }

  #remove(client: Client): void {
    const { name, clientId } = client.principal;
    const own = this.#byUser.get(name)!;
    this.#clients.delete(client);
    if (own.delete(clientId) && own.size === 0) this.#byUser.delete(name);
  }
}

/** No rule can allow taking another user's session (`alter`). A bridge announces its state by default, and works without it. */
function isTracked({ clientId }: Principal, operation: Operation, kind: RuleKind, name: string): boolean {
  if (clientId === undefined) return kind === 'topic' && operation === 'create';
  return operation !== 'alter' && !isBridgeStateTopic(name);
}

function newClient({ loginRules, ...principal }: Principal, clientId: string | undefined): Client {
  return {
    principal: extendPrincipal(principal, clientId === undefined ? {} : { clientId: copyOf(clientId) }),
    hasLoginRules: loginRules !== undefined,
    entries: [],
    reportPeriod: 0,
    reportCount: 0,
    isReported: true,
  };
}

/** Names a deny rule by its ID, because only an admin may read rules. */
function reasonOf(entry: Entry, { allowed, rule }: AccessDecision): string | undefined {
  if (allowed) return undefined;
  return `${rule === undefined ? 'no rule allows' : `the rule ${rule.id} denies`} ${describeRequest(entry)}`;
}

function describeRequest({ operation, kind, name }: Entry): string {
  return `${operation} on ${kind} ${JSON.stringify(name)}`;
}

/** A substring would keep the whole original in memory. */
function copyOf(text: string): string {
  return Buffer.from(text, 'utf16le').toString('utf16le');
}
