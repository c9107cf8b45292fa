// Hubs with a fault that a test begins and ends.
import { setTimeout as sleep } from 'node:timers/promises';
import { delay } from '../../storage/base/timeout.ts';
import { type FileSystem, nodeFileSystem } from '../../storage/index.ts';
import { type PacedClock, SkippingClock } from './clocks.ts';
import { startCluster } from './cluster.ts';
import { startHub, type TestHub } from './hub.ts';
import { temporaryDirectory } from './hub-process.ts';
import { mergeToml } from './merge-toml.ts';
import { withShippedSettings } from './shipped-config.ts';

export interface FaultyHub {
  /** In a cluster, the node that stays up. */
  readonly hub: TestHub;
  begin(): void;
  /** Lets the fault outlast the hub's own timeouts, and ends it. */
  end(): Promise<void>;
  /** Whether a disk call or an MQTT publish has met the fault. */
  hasStruck(): boolean;
  stop(): Promise<void>;
}

/** @param clock without it, the fault takes real time */
type StartFaultyHub = (toml: string, clock?: PacedClock) => Promise<FaultyHub>;

type DiskCall = 'open' | 'write' | 'datasync';

/** Nearly every append starts a segment, and therefore opens a file. */
const SHORT_SEGMENTS = '[topics.config]\n"segment.ms" = "1"\n';
const MQTT_LISTENER = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n';

export const PASSING_FAULTS: Readonly<Record<string, StartFaultyHub>> = {
  'a frozen disk': singleNode({
    durationMs: 35_000,
    onCall: (call, ended) => (call === 'open' ? undefined : ended),
  }),
  'a full disk': singleNode({
    isFull: true,
    onCall: (call) => (call === 'write' ? failure('ENOSPC') : undefined),
  }),
  'no free files': singleNode({
    toml: SHORT_SEGMENTS,
    onCall: (call) => (call === 'open' ? failure('EMFILE') : undefined),
  }),
  'short memory': singleNode({ isShort: true }),
  'no leader': async (toml, clock) => {
    const cluster = await startCluster({ toml: MQTT_LISTENER + withShippedSettings(toml), clock });
    return {
      hub: cluster.node(1),
      begin() {
        for (const nodeId of [2, 3]) cluster.kill(nodeId);
      },
      async end() {
        await elapse(clock, 25_000);
        await Promise.all([2, 3].map((nodeId) => cluster.start(nodeId)));
      },
      hasStruck: () => hasHeldPublish(cluster.node(1)),
      stop: () => cluster.stop(),
    };
  },
};

interface NodeFault {
  readonly durationMs?: number;
  readonly toml?: string;
  readonly isFull?: boolean;
  readonly isShort?: boolean;
  onCall?(call: DiskCall, ended: Promise<void>): Promise<void> | undefined;
}

function singleNode(fault: NodeFault): StartFaultyHub {
  return async (toml, clock) => {
    let ended: Promise<void> | undefined;
    let release = () => {};
    let hasMetCall = false;
    const before = async (call: DiskCall) => {
      const effect = ended && fault.onCall?.(call, ended);
      hasMetCall ||= effect !== undefined;
      await effect;
    };
    const fileSystem: FileSystem = {
      ...nodeFileSystem,
      freeBytes: async () => (ended && fault.isFull ? 0 : 2 ** 40),
      async open(...request) {
        await before('open');
        const file = await nodeFileSystem.open(...request);
        return {
          isSynchronous: file.isSynchronous,
          read: (...range) => file.read(...range),
          write: (...range) => before('write').then(() => file.write(...range)),
          datasync: () => before('datasync').then(() => file.datasync()),
          truncate: (size) => file.truncate(size),
          close: () => file.close(),
        };
      },
    };
    // The store measures a hung disk in real time.
    const realTime = new SkippingClock();
    const directory = temporaryDirectory();
    const config = withShippedSettings(mergeToml(toml, fault.toml ?? ''));
    const hub = await startHub(directory.path, config, {
      fileSystem,
      clock: clock && Object.assign(clock, { realTime }),
    });
    const { pressure } = hub.broker.hub.memory;
    return {
      hub,
      begin() {
        pressure.isShort = fault.isShort === true;
        ended = new Promise((resolve) => {
          release = () => {
            pressure.isShort = false;
            ended = undefined;
            resolve();
          };
        });
      },
      async end() {
        for (let elapsedMs = 0; elapsedMs < (fault.durationMs ?? 6000); elapsedMs += 1000) {
          realTime.skip(1000);
          await elapse(clock, 1000);
        }
        release();
      },
      hasStruck: () => hasMetCall || hasHeldPublish(hub),
      async stop() {
        release();
        await hub.stop();
        directory.remove();
      },
    };
  };
}

function hasHeldPublish({ logged }: TestHub): boolean {
  return logged.some((line) => /mqtt-publish-(waiting|refused)/.test(line));
}

function failure(code: string): Promise<never> {
  return Promise.reject(Object.assign(new Error(code), { code }));
}

function elapse(clock: PacedClock | undefined, durationMs: number): Promise<void> {
  return clock === undefined ? sleep(durationMs) : clock.fastForward(delay(clock, durationMs));
}
