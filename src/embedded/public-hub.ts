import type { Cluster, MultiNode, Hub as PortHub } from '../../protocols/port/index.ts';

/** The hub that the package exports. */
export interface Hub extends PortHub {
  /** In a cluster, the members of `multiNode` are also available directly. */
  readonly cluster: Cluster & Partial<MultiNode>;
}
