// Child process for store-kill.slow.test.ts. Runs eight appenders on a plain and a compacted log, with continuous record
// deletion and maintenance. Uses plain JavaScript and dist/ for fast startup. Output lines:
//   a LOG OFFSET VALUE KEY   the record was flushed
//   D OFFSET                 deleteRecords is about to be called
//   d OFFSET                 deleteRecords has completed
import { writeSync } from 'node:fs';
import { openLogStore } from '../../dist/storage/index.js';

const [directory = '', round = '0', seededUuid = ''] = process.argv.slice(2);
let uuidCount = 0;
const uuid = () => (uuidCount++).toString(16).padStart(8, '0') + seededUuid.slice(8);
const clock = {
  now: () => Date.now(),
  monotonic: () => performance.now(),
  setTimer: (delayMs, callback) => {
    const timer = setTimeout(callback, delayMs);
    return { cancel: () => clearTimeout(timer) };
  },
};
const silent = () => undefined;
const log = {
  debug: silent,
  info: silent,
  warn: silent,
  error: (event, fields) => report(`e ${event} ${fields}`),
};
const CONFIG = {
  segmentBytes: 8192,
  segmentMs: Infinity,
  indexBytesMax: 1 << 20,
  flushMessages: 1,
  flushMs: 1000,
  deletes: false,
  retentionMs: Infinity,
  retentionBytes: Infinity,
  compacts: false,

  minCleanableDirtyRatio: 0.2,
  minCompactionLagMs: 0,
  maxCompactionLagMs: Infinity,
  deleteRetentionMs: 1e9,
};

const store = await openLogStore({
  directory,
  nodeId: 1,
  clock,
  log,
  random: { uuid },
  checkIntervalMs: 0,
  checkpointBytes: 20_000,
  indexIntervalBytes: 500,
});
const plain = await open('plain', 1, CONFIG);
const compacted = await open('compacted', 2, { ...CONFIG, compacts: true });
report('open');
for (let appender = 0; appender < 8; appender++) void load(appender);
void maintain();
void deleteRecords();

async function open(topic, logId, config) {
  const leaderEpoch = (await store.diskLeaderEpoch(topic, topic, 0)) + 1;
  const opened = await store.openPartition({
    topic,
    topicId: topic,
    partition: 0,
    logId,
    leaderEpoch,
    config,
  });
  opened.onCommitted = (offset) => opened.setHighWatermark(offset);
  return opened;
}

async function load(appender) {
  const target = appender < 5 ? plain : compacted;
  for (let sequence = 0; ; sequence++) {
    const values = Array.from(
      { length: 1 + (sequence % 3) },
      (_, index) => `${round}-${appender}-${sequence * 3 + index}`,
    );
    const key = Buffer.from(`k${(appender * 7 + sequence) % 12}`);
    const sent = target.append({}, (writer) => {
      for (const value of values) {
        const bytes = Buffer.from(value.padEnd(40 + ((sequence * 37) % 300), '.'));
        writer.startRecord(Date.now(), key, 0, key.length, 0);
        writer.endRecord(bytes, 0, bytes.length, null);
      }
    });
    if ((await sent.flushed) !== undefined) return;
    for (const [index, value] of values.entries()) {
      report(`a ${target.topic} ${sent.baseOffset + index} ${value} ${key}`);
    }
  }
}

async function maintain() {
  for (let ticks = 1; ; ticks++) {
    await new Promise((resolve) => setImmediate(resolve));
    if (ticks % 20 === 0) await store.maintain();
  }
}

async function deleteRecords() {
  for (let ticks = 1; ; ticks++) {
    await new Promise((resolve) => setImmediate(resolve));
    if (ticks % 200 !== 0) continue;
    const { logStartOffset, highWatermark } = plain;
    const before = logStartOffset + Math.floor((highWatermark - logStartOffset) / 3);
    report(`D ${before}`);
    await plain.deleteRecords(before);
    report(`d ${before}`);
  }
}

/** Writes synchronously, because output buffered by `process.stdout` would be lost on SIGKILL. */
function report(line) {
  writeSync(1, `${line}\n`);
}
