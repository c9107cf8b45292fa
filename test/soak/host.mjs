// Runs the built hub on a skipping clock, and obeys the commands of node.ts. A clean restart reuses the process, because
// loading the code would take most of a soak's time.
import { readdirSync, readlinkSync } from 'node:fs';
import { writeHeapSnapshot } from 'node:v8';
import { startAdmin } from '../../dist/src/admin/start-admin.js';
import { startBroker } from '../../dist/src/broker.js';
import { Configuration } from '../../dist/src/config/configuration.js';
import { loadConfig } from '../../dist/src/config/load.js';
import { createLogger } from '../../dist/src/logging/logger.js';
import { nodeFileSystem } from '../../dist/storage/files/file-system.js';
import { LogStore } from '../../dist/storage/log-store.js';
import { SkippingClock } from './clock.mjs';

const [file, skippedMs] = process.argv.slice(2);
const clock = new SkippingClock(Number(skippedMs));
const log = createLogger({ level: 'warn', format: 'json', output: process.stderr });
let broker;
let store;

// The broker does not expose its store, whose maintenance the soak has to wait for.
const { openPartition } = LogStore.prototype;
LogStore.prototype.openPartition = function (...args) {
  store = this;
  return openPartition.apply(this, args);
};

let fileCalls = {};
const fileSystem = Object.fromEntries(
  Object.entries(nodeFileSystem).map(([name, member]) => {
    const counted = (...args) => {
      fileCalls[name] = (fileCalls[name] ?? 0) + 1;
      return member.apply(nodeFileSystem, args);
    };
    return [name, typeof member === 'function' ? counted : member];
  }),
);

function targetOf(descriptor) {
  try {
    return readlinkSync(`/dev/fd/${descriptor}`);
  } catch {
    // The descriptor has closed since the listing, or the system has no such links.
    return 'unknown';
  }
}

const commands = {
  async start() {
    const options = { file, environment: {}, settings: [], workingDirectory: process.cwd() };
    const { config, issues } = await loadConfig(options);
    if (config === undefined) throw new Error(JSON.stringify(issues));
    const apply = (next) => broker.reconfigure(next);
    const operations = { configuration: new Configuration({ loaded: config, options, log, apply }) };
    fileCalls = {};
    const beganAtMs = performance.now();
    broker = await startBroker(config.broker, log, {
      clock,
      fileSystem,
      startAdmin: (target, listeners) => startAdmin({ target, listeners, log, version: 'soak', operations }),
    });
    return { durationMs: performance.now() - beganAtMs, fileCalls: { ...fileCalls } };
  },
  stop: () => broker.stop(),
  skipSeconds: (count) => clock.skipSeconds(count),
  hold: () => clock.hold(),
  skipTo: (ms) => clock.skipTo(ms),
  release: () => clock.release(),
  maintain: () => store.maintain(),
  takePoint: () => broker.continuousBackup.takePoint(),
  descriptors: () => readdirSync('/dev/fd').map(targetOf),
  writeHeap: (path) => writeHeapSnapshot(path),
};

process.on('message', async ({ command, argument }) => {
  try {
    process.send({ result: await commands[command](argument) });
  } catch (error) {
    process.send({ error: error.stack });
  }
});
process.on('disconnect', () => process.exit(1));
process.send({});
