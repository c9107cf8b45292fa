// Opens and closes the admin API's listeners. The HTTP server is imported lazily, so a single node without an admin listener
// never loads it.

import { lookup } from 'node:dns/promises';
import type { Socket } from 'node:net';
import { availableParallelism } from 'node:os';
import { Listener } from '../../protocols/net/listener.ts';
import type { Logger } from '../../protocols/port/index.ts';
import type { ListenerConfig } from '../config/broker-config.ts';
import { SYSTEM_CLOCK } from '../hub/clock.ts';
import { type AdminServer, listenError } from '../lifecycle/listeners.ts';
import { SeriesEngine } from '../series/engine.ts';
import { CommandWriter } from './commands/command-writer.ts';
import { HttpCounters } from './http/counters.ts';
import type { ProcessControls } from './http/process-controls.ts';
import { createRequestLimits } from './http/request-limits.ts';
import type { AdminTarget } from './http/target.ts';
import { History } from './monitoring/history.ts';
import { LazyMetrics } from './node/lazy-metrics.ts';
import type { HttpServerOptions } from './server.ts';

export interface AdminOptions {
  readonly target: AdminTarget;
  readonly listeners: readonly ListenerConfig[];
  readonly version: string;
  readonly log: Logger;
  /** Configuration reload and log levels, if the process supports them. */
  readonly operations?: ProcessControls;
}

interface OpenListener {
  readonly tcp: Listener;
  change(config: ListenerConfig): void;
  close(): Promise<unknown>;
}

/** Time that in-flight requests get to finish when a listener closes. */
const DRAIN_TIMEOUT_MS = 300;

/** @throws BrokerError `listen`, after closing the listeners already opened */
export async function startAdmin(options: AdminOptions): Promise<AdminServer> {
  const openListeners: OpenListener[] = [];
  const { target, version, operations } = options;
  const counters = new HttpCounters(target.hub);
  const series = new SeriesEngine(target.hub, availableParallelism(), target.config.history.cacheBytesMax);
  const history = new History(target, counters);
  const metrics = new LazyMetrics({ target, version, operations, counters, history, series });
  const peers = target.hub.cluster.multiNode?.peers;
  const router = peers && new (await import('./cluster/router.ts')).ClusterRouter(target, peers);
  const commands = new CommandWriter(target);
  const sharedOptions = {
    ...options,
    commands,
    router,
    counters,
    history,
    metrics,
    series,
    limits: createRequestLimits(target.hub),
  };
  const admin: AdminServer = {
    listeners: () => openListeners.map(({ tcp }) => tcp.view),
    listen: async (listener) => void openListeners.push(await openListener(sharedOptions, listener)),
    changeListener: (listener) =>
      openListeners.find(({ tcp }) => tcp.name === listener.name)?.change(listener),
    closeListener: async (name) => {
      const index = openListeners.findIndex(({ tcp }) => tcp.name === name);
      if (index >= 0) await openListeners.splice(index, 1)[0]?.close();
    },
    close: async () => {
      router?.close();
      commands.close();
      history.close();
      await Promise.all(openListeners.splice(0).map((listener) => listener.close()));
      await series.close();
      await metrics.close();
    },
  };
  try {
    for (const listener of options.listeners) openListeners.push(await openListener(sharedOptions, listener));
    if (router !== undefined && openListeners.length === 0) await registerRoutes(sharedOptions);
    return admin;
  } catch (error) {
    await admin.close();
    throw error;
  }
}

/** Gives the router its handlers on a cluster node without an admin listener. The server is never bound. */
async function registerRoutes(options: Omit<HttpServerOptions, 'listener' | 'peers'>): Promise<void> {
  const { buildHttpServer } = await import('./server.ts');
  const unbound = { name: 'peer', protocol: 'http', host: '127.0.0.1', port: 0, connectionsMax: 0 };
  const server = await buildHttpServer({ ...options, peers: new WeakMap(), listener: () => unbound });
  await server.close();
  options.history.start();
}

async function openListener(
  options: Omit<HttpServerOptions, 'listener' | 'peers'>,
  listener: ListenerConfig,
): Promise<OpenListener> {
  const { name, host } = listener;
  let currentConfig = listener;
  const { buildHttpServer } = await import('./server.ts');
  const peers: HttpServerOptions['peers'] = new WeakMap();
  const server = await buildHttpServer({ ...options, peers, listener: () => currentConfig });
  const { counters, log } = options;
  const tcp = new Listener(listener, {
    protocol: 'http',
    clock: SYSTEM_CLOCK,
    log,
    socketOptions: { allowHalfOpen: true },
    onConnection: (socket: Socket, peer) => {
      peers.set(socket, peer);
      counters.connectionsAccepted++;
      server.server.emit('connection', socket);
    },
    onDropped: () => counters.connectionsRefused++,
    onError: (error) => log.error('admin-listener-failed', { listener: name, error }),
  });
  // The HTTP server binds no port itself. Node starts enforcing request timeouts and tracking idle connections on this event.
  server.server.emit('listening');
  try {
    await tcp.bind();
  } catch (error) {
    await server.close();
    throw listenError(listener, error);
  }
  if (host === 'localhost') {
    // Clients resolve localhost to IPv4 or IPv6, so also bind whichever of its addresses are still available.
    const addresses = await lookup(host, { all: true }).catch(() => []);
    await Promise.allSettled(addresses.map(({ address }) => tcp.bind(address)));
  }
  options.history.start();
  return {
    tcp,
    change: (config) => {
      currentConfig = config;
      tcp.change(config);
    },
    // Closing the HTTP server ends idle connections at once and the others after their response.
    close: () => Promise.all([tcp.drain(DRAIN_TIMEOUT_MS), server.close()]),
  };
}
