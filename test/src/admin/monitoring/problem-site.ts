// A secured hub or cluster. Clients use the last node, and the problems are read from the first.
import { startCluster } from '../../../helpers/cluster.ts';
import { startSecureHub } from '../../../helpers/secure-hub.ts';
import { passwordOf } from '../../../protocols/mqtt/server/security/credentials.ts';
import { listener, USERS_AND_RULES } from '../../../protocols/mqtt/server/security/fixture.ts';

export const MODES = ['one node', 'a cluster'] as const;
export type ProblemSite = Awaited<ReturnType<typeof startSite>>;

const AUTH = 'auth = ["plain"]\n';

async function startNodes(mode: (typeof MODES)[number], toml: string) {
  if (mode === 'one node') {
    const { broker, stop } = await startSecureHub(
      `topics.state_partitions = 1\n${listener('kafka', AUTH, 'kafka')}${toml}`,
    );
    return { brokers: [broker], stop };
  }
  const cluster = await startCluster({
    nodes: 3,
    toml: AUTH + toml,
    settings: ['topics.state_partitions=1'],
  });
  return { brokers: cluster.nodes.map(({ broker }) => broker), stop: () => cluster.stop() };
}

export async function startSite(mode: (typeof MODES)[number], toml = '') {
  const { brokers, stop } = await startNodes(
    mode,
    listener('mqtt', AUTH) + listener('admin', AUTH, 'http') + USERS_AND_RULES + toml,
  );
  const last = brokers.at(-1)!;
  const port = (name: string, broker = last) => broker.listeners().find((view) => view.name === name)!.port;
  const request = (path: string, broker = last, body?: object) =>
    fetch(`http://127.0.0.1:${port('admin', broker)}${path}`, {
      ...(body && { method: 'POST', body: JSON.stringify(body) }),
      headers: {
        'content-type': 'application/json',
        authorization: `Basic ${btoa(`root:${passwordOf('root')}`)}`,
      },
    });
  return {
    brokers,
    hub: last.hub,
    stop,
    port,
    post: (path: string, body: object) => request(path, last, body),
    metrics: async () => (await request('/metrics')).text(),
    async messages(kind: string): Promise<string[]> {
      const { items } = await (await request('/api/v1/problems', brokers[0])).json();
      return items.filter((problem) => problem.kind === kind).map(({ message }) => message);
    },
  };
}
