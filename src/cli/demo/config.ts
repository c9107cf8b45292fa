// The demo's configuration file.
import { createServer } from 'node:net';
import { stringify } from 'smol-toml';
import { formatAddress, isWildcard } from '../../config/address.ts';

const HOST = '127.0.0.1';
const LISTENERS = [
  { name: 'kafka', protocol: 'kafka', port: 9092 },
  { name: 'mqtt', protocol: 'mqtt', port: 1883 },
  { name: 'mqtt-ws', protocol: 'mqtt-ws', port: 8083 },
  { name: 'admin', protocol: 'http', port: 9640 },
];

/**
 * @param settings the values of --set
 * @param host the address to bind instead of loopback
 */
export async function demoConfig(
  sinkPort: number,
  settings: readonly string[],
  host = HOST,
): Promise<string> {
  const listener = await Promise.all(
    LISTENERS.map(async ({ name, protocol, port }) => {
      const isOverridden = settings.some((setting) => setting.startsWith(`listener.${name}.`));
      const bound = isOverridden ? 0 : await preferredPort(port);
      // A container's own address is not reachable through a published port.
      const isPublished = protocol === 'kafka' && isWildcard(host) && bound !== 0;
      return {
        name,
        protocol,
        bind: formatAddress({ host, port: bound }),
        ...(host !== HOST && { anonymous: true }),
        ...(isPublished && { advertised: `localhost:${bound}` }),
      };
    }),
  );
  return stringify({
    server: { data_dir: 'data' },
    listener,
    mqtt: { receipts_topic: 'receipts' },
    kafka: { group_initial_rebalance_delay: '0s' },
    // A demo that is left running must not fill the temporary directory.
    topics: { config: { 'retention.ms': '2d', 'retention.bytes': '32MiB', 'segment.bytes': '8MiB' } },
    topic: [{ name: 'plant', partitions: 3 }, { name: 'jobs' }, { name: 'commands' }],
    sink: [{ name: 'warehouse', topics: ['plant'], url: `http://${HOST}:${sinkPort}/readings` }],
    log: { level: 'error' },
  });
}

/** Returns `port` if it is free, and otherwise 0, so that the demo can run beside a real hub. */
export function preferredPort(port: number): Promise<number> {
  return new Promise((resolve) => {
    const probe = createServer((socket) => socket.destroy());
    probe.once('error', () => resolve(0)).listen(port, HOST, () => probe.close(() => resolve(port)));
  });
}
