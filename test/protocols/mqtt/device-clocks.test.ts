import { beforeEach, expect, it } from 'vitest';
import { DeviceClocks, TRACKED_MAX } from '../../../protocols/mqtt/sessions/publish/device-clocks.ts';
import { deviceClockProblem } from '../../../src/admin/monitoring/device-clock-problem.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const START = Date.UTC(2026, 0, 1);
let nowMs: number;
let clocks: DeviceClocks;

beforeEach(() => {
  nowMs = START;
  clocks = new DeviceClocks({ monotonic: () => nowMs });
});

const send = (timestampMs: number, clientId = 'a', mqttTopic = `t/${clientId}`, owner = 'user') =>
  clocks.observe({ owner, clientId, mqttTopic, kafkaTopic: 't', timestampMs, arrivalMs: nowMs });
const reported = () => clocks.wrong().map(({ clientId }) => clientId);

function repeat(count: number, intervalMs: number, step: (index: number) => void): void {
  for (let index = 0; index < count; index++) {
    nowMs += intervalMs;
    step(index);
  }
}

it.each([
  ['20 minutes behind', () => nowMs - 20 * MINUTE],
  ['2 hours ahead', () => nowMs + 2 * HOUR],
  ['56 years behind', () => 0],
])('reports "%s" from the first minute until the time is right', (text, timeOf) => {
  repeat(60, 1000, () => send(timeOf()));
  expect(reported()).toEqual([]);
  repeat(1, 1000, () => send(timeOf()));
  expect(clocks.wrong().map((time) => deviceClockProblem(time, true))).toEqual([
    expect.stringContaining(text),
  ]);
  expect(deviceClockProblem(clocks.wrong()[0], false)).not.toContain('t/a');
  send(nowMs);
  expect(reported()).toEqual([]);
});

it.each([
  ['slowly', 1000, (index) => [START - 5 * HOUR + 1200 * index]],
  ['newest first', 1000, (index) => [START - HOUR - 2000 * index]],
  ['every hour', HOUR, () => [55, 40, 25, 10].map((minutes) => nowMs - minutes * MINUTE)],
])('never reports a device that uploads its buffer %s', (_name, intervalMs, timesOf) => {
  repeat(200, intervalMs, (index) => {
    for (const timeMs of timesOf(index)) {
      send(timeMs);
      expect(reported()).toEqual([]);
    }
  });
});

it.each([
  [MINUTE, 15 * MINUTE],
  [HOUR, 2 * HOUR],
])('reports a sender with an interval of %i ms through %i ms of silence', (intervalMs, silenceMs) => {
  repeat(3, intervalMs, () => send(0));
  nowMs += silenceMs;
  expect(reported()).toEqual(['a']);
  nowMs++;
  expect(reported()).toEqual([]);
});

it('finds senders that change or share their client ID or topic', () => {
  repeat(3, MINUTE, (index) => {
    send(0, `random-${index}`, 't/fixed');
    send(0, 'roaming', `t/${index}`);
    send(0, 'gateway', 't/wrong');
    send(nowMs, 'gateway', 't/right');
    send(0, 'sharing', 't/all');
    send(nowMs, 'right', 't/all');
  });
  expect(reported().sort()).toEqual(['gateway', 'random-2', 'roaming', 'sharing']);
});

it("bounds a fleet, lists another user's sender beside its first, and frees the table", () => {
  repeat(3, MINUTE, () => {
    for (let index = 0; index < 3 * TRACKED_MAX; index++) send(0, `fleet-${index}`);
    send(0, 'lone', 't/lone', 'other');
    send(nowMs, 'lone', 't/lone');
  });
  expect(reported().length).toBeLessThanOrEqual(TRACKED_MAX);
  expect(reported().slice(0, 2)).toEqual(['fleet-0', 'lone']);
  nowMs += 3 * HOUR;
  repeat(3, MINUTE, () => send(0, 'late'));
  expect(reported()).toEqual(['late']);
});
