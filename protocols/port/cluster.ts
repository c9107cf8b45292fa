// Nodes, partition leaders and coordinators.

export interface Node {
  readonly nodeId: number;
  readonly rack: string | undefined;
}

export interface Endpoint {
  readonly host: string;
  readonly port: number;
}

export interface Cluster {
  readonly clusterId: string;
  readonly nodeId: number;
  nodes(): readonly Node[];
  /** Node that leads the partition; −1 = none now. */
  leaderOf(topic: string, partition: number): number;
  replicasOf(topic: string, partition: number): readonly number[];
  controller(): number;
  coordinatorOf(kind: 'group' | 'transaction' | 'session', id: string): number;
  /** Address of a node on a listener: the advertised one, or undefined = the address that the client reached. */
  endpoint(nodeId: number, listener: string): Endpoint | undefined;
  /** Producer ids never come back: blocks are taken from the MetaStore. */
  allocateProducerId(): Promise<number>;
}
