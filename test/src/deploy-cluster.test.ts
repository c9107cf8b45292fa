// Checks that the Compose example gives every node a valid and secure cluster configuration.
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { parse } from 'yaml';
import { readConfig } from '../../src/config/load.ts';

const read = (name: string): string => readFileSync(`config/deploy/cluster/${name}`, 'utf8');

it.each([1, 2, 3])('configures node %i with reachable addresses', (nodeId) => {
  const { environment, ports } = parse(read('compose.yaml')).services[`polylog-${nodeId}`];
  delete environment.POLYLOG__USER__ADMIN__PASSWORD_FILE;
  const { config, issues } = readConfig(read('polylog.toml'), {
    file: 'polylog.toml',
    environment: { ...environment, PEER_SECRET: '0123456789abcdef'.repeat(4) },
    settings: [],
    workingDirectory: '/',
  });
  expect(config?.broker.nodeId, JSON.stringify(issues)).toBe(nodeId);
  const { listeners } = config!.broker;
  const outside = listeners.find(({ name }) => name === 'kafka-outside')!;
  expect(ports).toContain(`127.0.0.1:${outside.advertised!.port}:${outside.port}`);
  expect(listeners.filter(({ host, tls, auth }) => host !== '127.0.0.1' && !(tls && auth))).toEqual([]);
});
