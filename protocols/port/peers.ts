// Requests between the nodes of a cluster.

/** An authenticated node. Its broker epoch increases each time it registers. */
export interface PeerIdentity {
  readonly nodeId: number;
  readonly brokerEpoch: number;
}

/** After `unreachable` or `timeout`, the handler may have run or may still run. */
export interface PeerFailure {
  readonly failed: 'unreachable' | 'timeout' | 'busy' | 'unknown-method' | 'handler';
  readonly message: string;
}

export type PeerResult<Reply> = { readonly failed?: undefined; readonly reply: Reply } | PeerFailure;

/** Requests and replies are plain objects, arrays, primitives and Buffers. */
export interface Peers {
  /** Calls a method on a node, which may be this one. Handlers start in call order within a connection. Never rejects. */
  request<Request, Reply>(
    nodeId: number,
    method: string,
    request: Request,
    timeoutMs: number,
  ): Promise<PeerResult<Reply>>;
  /** Serves a method. Returns a function that removes the handler. */
  handle<Request, Reply>(
    method: string,
    handler: (request: Request, from: PeerIdentity) => Reply | Promise<Reply>,
  ): () => void;
}
