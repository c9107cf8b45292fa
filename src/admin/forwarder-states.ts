// The state of a bridge or sink as the CLI and the dashboard show it. Unlike the API's `state`, it includes whether
// messages can flow.

export interface BridgeCondition {
  readonly state: 'connecting' | 'connected' | 'disconnected';
  readonly held?: object | undefined;
  readonly retrying?: object | undefined;
  readonly refusedFilters?: readonly object[] | undefined;
}

export interface SinkCondition {
  readonly state: 'waiting' | 'starting' | 'running' | 'retrying' | 'paused';
  readonly partitions: number;
  readonly unmatchedTopics?: readonly string[] | undefined;
}

export function bridgeState({ state, held, retrying, refusedFilters }: BridgeCondition) {
  if (state !== 'connected') return state;
  if (held) return 'blocked';
  if (retrying) return 'retrying';
  return refusedFilters?.length ? 'filter refused' : state;
}

export function sinkState({ state, partitions, unmatchedTopics }: SinkCondition) {
  return state === 'running' && (partitions === 0 || unmatchedTopics?.length) ? 'topic missing' : state;
}

/** Introduces the last error of a sink that has no current one. A paused sink has not shown that its target works. */
export function lastErrorLabel({ state }: SinkCondition): string {
  return state === 'running' ? 'Recovered from an error' : 'Last error';
}
