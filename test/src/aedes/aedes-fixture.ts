// An in-process hub without an MQTT listener. The first imports keep module loading out of the first test's timeout.
import '../../helpers/preload.ts';
import '../../../src/config/load.ts';
import { randomUUID } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { LogPersistence } from '../../../src/aedes/aedes-persistence.ts';
import { AedesState } from '../../../src/aedes/aedes-state.ts';
import { BrokerLink } from '../../../src/aedes/broker-link.ts';
import type { EmitterOptions } from '../../../src/aedes/log-emitter.ts';
import { portOf } from '../../../src/embedded/port.ts';
import { type Polylog, startPolylog } from '../../../src/polylog.ts';

export interface AedesFixture extends Polylog {
  /** Restarts the hub on the same data directory. */
  restart(): Promise<AedesFixture>;
  stop(): Promise<void>;
  /** Also deletes the data directory. */
  close(): Promise<void>;
}

export async function openAedesFixture(
  existing?: string,
  listener = [{ name: 'kafka', protocol: 'kafka', bind: '127.0.0.1:0' }],
): Promise<AedesFixture> {
  const directory = existing ?? (await mkdtemp(path.join(tmpdir(), 'polylog-aedes-')));
  const polylog = await startPolylog({
    config: {
      server: { data_dir: directory },
      listener,
      topics: { state_partitions: 1 },
      storage: { flush_messages: 1_000_000 },
    },
  });
  return {
    ...polylog,
    stop: () => polylog.close(),
    restart: async () => {
      await polylog.close();
      return openAedesFixture(directory);
    },
    close: async () => {
      await polylog.close();
      await rm(directory, { recursive: true });
    },
  };
}

/** A persistence without an emitter. */
export async function openPersistence(polylog: Polylog, topic: string): Promise<LogPersistence> {
  return new LogPersistence(await AedesState.open(portOf(polylog).hub, topic));
}

/** An emitter without a persistence. */
export function openEmitter(polylog: Polylog, options?: EmitterOptions) {
  return new BrokerLink(portOf(polylog), randomUUID(), options).mq;
}
