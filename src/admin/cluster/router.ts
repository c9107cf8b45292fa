// Runs route handlers on other nodes, as placement.ts specifies. The receiving node authenticates the caller, checks
// the role and validates the request; the handler applies the access rules to the same principal wherever it runs.

import type { FastifyReply, FastifyRequest, RouteOptions } from 'fastify';
import type { Peers } from '../../../protocols/port/index.ts';
import {
  DELAYED_OF_DEVICES_METHOD,
  type DelayedRequest,
  serveDelayedOfDevices,
} from '../customers/delayed.ts';
import { AdminError, type ErrorBody, errorBody } from '../http/errors.ts';
import { askOtherNodes, REFRESH_METHOD, refreshMetadata, refreshView } from '../http/nodes.ts';
import type { AdminTarget } from '../http/target.ts';
import { SILENT_DEVICES_METHOD } from '../monitoring/checks/silence.ts';
import { PENDING_FOR_METHOD, type PendingRequest, searchQueue } from '../mqtt/pending-delayed.ts';
import { DENIED_CLIENTS_METHOD, deniedClients } from '../security/denials.ts';
import { LEADER_REPORTS_METHOD, localReports } from '../topics/leader-reports.ts';
import { isScoped, type OnAllNodes, PLACEMENTS } from './placement.ts';

const CALL_METHOD = 'admin/call';
const GATHER_METHOD = 'admin/gather';
const OWNER_TIMEOUT_MS = 15_000;
/** Enough for this node, a coordinator, a client's node and one change of owner. */
const HOPS_MAX = 4;

/** The only parts of a request that a placed handler may use. */
interface Call extends Pick<FastifyRequest, 'principal' | 'params' | 'query' | 'body'> {
  readonly operationId: string;
  readonly isSecured: boolean;
}

type Handler = (request: Call, reply: { code(status: number): void }) => unknown;

interface Success {
  readonly status: number;
  readonly body: unknown;
}

/** One node's share of a merged response. */
interface Part {
  readonly body: unknown;
  readonly isComplete: boolean;
}

type Outcome = Success | ErrorBody | { readonly owner: number };

export class ClusterRouter {
  readonly #target: AdminTarget;
  readonly #peers: Peers;
  readonly #handlers = new Map<string, Handler>();
  readonly #stopListening: readonly (() => void)[];

  constructor(target: AdminTarget, peers: Peers) {
    this.#target = target;
    this.#peers = peers;
    this.#stopListening = [
      peers.handle(CALL_METHOD, (call: Call) =>
        this.#runIfOwner(call).catch((error) => this.#report(call, error)),
      ),
      peers.handle(GATHER_METHOD, (call: Call) =>
        this.#runPart(call).catch((error) => void this.#report(call, error)),
      ),
      peers.handle(LEADER_REPORTS_METHOD, (topicIds: string[]) => localReports(target.hub, topicIds)),
      peers.handle(DENIED_CLIENTS_METHOD, () => deniedClients(target.hub)),
      peers.handle(SILENT_DEVICES_METHOD, () => target.messaging?.devices.silent()),
      peers.handle(REFRESH_METHOD, () => refreshMetadata(target.hub).then(() => true)),
      peers.handle(DELAYED_OF_DEVICES_METHOD, (request: DelayedRequest) =>
        serveDelayedOfDevices(target, request),
      ),
      peers.handle(PENDING_FOR_METHOD, (request: PendingRequest) => searchQueue(target, request)),
    ];
  }

  /** Replaces the handler of a placed route. */
  adopt(route: RouteOptions): void {
    const operationId = route.schema?.operationId ?? '';
    const placement = PLACEMENTS[operationId];
    if (placement === undefined) return;
    // The route is seen again for HEAD and for each further listener.
    if (!this.#handlers.has(operationId))
      this.#handlers.set(operationId, route.handler as unknown as Handler);
    route.handler = ({ principal, params, query, body }, reply) => {
      const isSecured = this.#target.hub.access.enforced;
      const call = { operationId, principal, params, query, body, isSecured };
      return 'merge' in placement ? this.#gather(call, placement) : this.#sendToOwner(call, reply);
    };
  }

  close(): void {
    for (const stop of this.#stopListening) stop();
  }

  async #gather(call: Call, placement: OnAllNodes): Promise<object> {
    const { hub } = this.#target;
    // Runs first, so that an invalid or forbidden request fails once.
    const local = { nodeId: hub.cluster.nodeId, reply: await this.#runPart(call) };
    const { replies, coverage } = await askOtherNodes<Part>(hub, GATHER_METHOD, call);
    const parts = [local, ...replies];
    const merged = placement.merge(
      parts.map(({ nodeId, reply }) => ({ nodeId, reply: reply.body })),
      call.query,
    );
    const loading = parts.filter(({ reply }) => !reply.isComplete).map(({ nodeId }) => nodeId);
    const unavailableNodes = [...(coverage.unavailableNodes ?? []), ...loading];
    return unavailableNodes.length === 0 ? merged : { ...merged, unavailableNodes };
  }

  /** A call without a reply is not repeated, because it may have made a change. */
  async #sendToOwner(call: Call, reply: FastifyReply): Promise<unknown> {
    let outcome = await this.#runIfOwner(call);
    for (let hops = 1; 'owner' in outcome; hops++) {
      const owner: number = outcome.owner;
      if (owner < 0 || hops === HOPS_MAX)
        throw new AdminError('not_ready', 'no node leads or coordinates this resource now', {
          hint: 'retry',
        });
      const result = await this.#peers.request<Call, Outcome>(owner, CALL_METHOD, call, OWNER_TIMEOUT_MS);
      if (result.failed !== undefined)
        throw new AdminError('not_ready', `node ${owner} did not respond`, {
          hint: 'a requested change may still take effect',
        });
      outcome = result.reply;
    }
    if ('error' in outcome) throw new AdminError(outcome.error.code, outcome.error.message, outcome.error);
    reply.code(outcome.status);
    return outcome.body;
  }

  #refresh({ operationId, params }: Call): Promise<unknown> {
    const { hub } = this.#target;
    return isScoped(operationId, params) ? refreshMetadata(hub) : refreshView(hub);
  }

  async #runPart(call: Call): Promise<Part> {
    await this.#refresh(call);
    const isComplete = !this.#target.hub.isLoadingState?.();
    return { body: (await this.#run(call)).body, isComplete };
  }

  async #runIfOwner(call: Call): Promise<Outcome> {
    const { hub } = this.#target;
    const placement = PLACEMENTS[call.operationId];
    await this.#refresh(call);
    const owner = placement && 'ownerOf' in placement ? placement.ownerOf(this.#target, call.params) : -1;
    if (owner !== hub.cluster.nodeId) return { owner };
    const isLoading = hub.isLoadingState?.();
    return this.#run(call).catch((error: unknown) => {
      const mayExist = isLoading && error instanceof AdminError && error.code === 'not_found';
      throw mayExist
        ? new AdminError('not_ready', `node ${owner} is loading its state`, { hint: 'retry' })
        : error;
    });
  }

  async #run(call: Call): Promise<Success> {
    const { access, cluster } = this.#target.hub;
    const handler = this.#handlers.get(call.operationId);
    if (handler === undefined) throw new AdminError('not_ready', `node ${cluster.nodeId} is starting`);
    // A node without security would let the caller bypass the access rules.
    if (call.isSecured && !access.enforced)
      throw new AdminError('not_ready', `node ${cluster.nodeId} has security off`, {
        hint: 'set `auth` on one of its listeners',
      });
    let status = 200;
    const body = await handler(call, {
      code(value) {
        status = value;
      },
    });
    return { status, body };
  }

  #report({ operationId }: Call, error: unknown): ErrorBody {
    const { log, cluster } = this.#target.hub;
    const isExpected = error instanceof AdminError;
    if (!isExpected || error.code === 'storage')
      log.error('admin-request-failed', { method: 'peer', route: operationId, error });
    return errorBody(
      isExpected
        ? error
        : new AdminError('internal', `internal error; see the log of node ${cluster.nodeId}`),
    );
  }
}
