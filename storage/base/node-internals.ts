// The private parts of Node that the hub uses. Each use checks for its field, and calls `noteMissing` if it has to do
// without. See docs/internals/node-internals.md.

/** The effect of each field's absence. */
export const NODE_INTERNALS = {
  'SecureContext.enableTicketKeyCallback': 'TLS session tickets become invalid at each key rotation',
  'TLSSocket._parent': 'some failed TLS handshakes are not reported',
  'Socket._readableState': 'the hub answers the TLS handshakes of clients that have given up',
  'Socket.server': 'the accept queue is not shortened during overload',
  'Server._handle':
    'the accept queue is not shortened during overload, and a fleet without TLS reconnects more slowly',
  'Socket._handle.fd': "the hub cannot see or limit each client's socket buffers",
  'Socket._handle.useUserBuffer': 'reads without TLS take more CPU time',
  'Socket[kBuffer]': 'reads without TLS take more CPU time',
  'Buffer[Symbol.species]': 'small buffers take more CPU time',
} as const;

export type NodeInternal = keyof typeof NODE_INTERNALS;
type Reporter = (field: NodeInternal) => void;

const missing = new Set<NodeInternal>();
const unreported: NodeInternal[] = [];
const reporters = new Set<Reporter>();

export function noteMissing(field: NodeInternal): void {
  if (missing.has(field)) return;
  missing.add(field);
  const [report] = reporters;
  if (report === undefined) unreported.push(field);
  else report(field);
}

/** Each missing field of this thread reaches one reporter, once. Returns a function that removes the reporter. */
export function reportMissing(report: Reporter): () => void {
  reporters.add(report);
  for (const field of unreported.splice(0)) report(field);
  return () => void reporters.delete(report);
}
