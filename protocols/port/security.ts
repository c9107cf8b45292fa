// Principals and authorization.

export interface Principal {
  readonly name: string;
  readonly listener: string;
  readonly remoteAddress: string;
}

export type Operation = 'read' | 'write' | 'create' | 'delete' | 'alter' | 'describe';

export type ResourceKind = 'topic' | 'group' | 'cluster' | 'transactional-id';

/** The authorization policy that all protocols share. The only implementation allows everything. */
export interface Access {
  allows(principal: Principal, operation: Operation, kind: ResourceKind, name: string): boolean;
}
