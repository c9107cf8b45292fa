// Signal handling, startup errors and the banner.
import { EventEmitter } from 'node:events';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { type BannerInfo, banner } from '../../../../src/cli/server/banner.ts';
import { listenForSignals } from '../../../../src/cli/server/signals.ts';
import { startupProblem } from '../../../../src/cli/server/startup-error.ts';
import { BrokerError } from '../../../../src/lifecycle/broker-error.ts';
import { StorageError } from '../../../../storage/index.ts';

describe('signals', () => {
  beforeEach(() => {
    vi.useFakeTimers();
  });
  afterEach(() => {
    vi.useRealTimers();
  });

  function listen() {
    const source = new EventEmitter();
    const exits: number[] = [];
    const events: string[] = [];
    const log = { fatal: (event: string) => void events.push(event) };
    const signals = listenForSignals({ source, exit: (code) => exits.push(code), log });
    return { source, exits, events, ...signals };
  }

  it('the first signal requests a shutdown', async () => {
    const { source, exits, first } = listen();
    source.emit('SIGTERM', 'SIGTERM');
    expect(await first).toBe('SIGTERM');
    expect(exits).toEqual([]);
  });

  it('a second signal exits immediately', () => {
    const { source, exits, events } = listen();
    source.emit('SIGTERM', 'SIGTERM');
    source.emit('SIGINT', 'SIGINT');
    expect([exits, events]).toEqual([[1], ['stopped-at-once']]);
  });

  it('a duplicate signal is ignored for one second', () => {
    const { source, exits } = listen();
    source.emit('SIGINT', 'SIGINT');
    vi.advanceTimersByTime(50);
    source.emit('SIGINT', 'SIGINT');
    expect(exits).toEqual([]);
    vi.advanceTimersByTime(1_000);
    source.emit('SIGINT', 'SIGINT');
    expect(exits).toEqual([1]);
  });

  it('a hung shutdown exits within 5 s', () => {
    const { source, exits, events } = listen();
    source.emit('SIGINT', 'SIGINT');
    vi.advanceTimersByTime(4_999);
    expect([exits, events]).toEqual([[1], ['stop-took-too-long']]);
  });

  it('a shutdown exits only when it has made no progress for 5 s', () => {
    const { source, exits, extendDeadline } = listen();
    source.emit('SIGTERM', 'SIGTERM');
    for (let step = 0; step < 10; step++) {
      vi.advanceTimersByTime(4_000);
      extendDeadline();
    }
    expect(exits).toEqual([]);
    vi.advanceTimersByTime(4_999);
    expect(exits).toEqual([1]);
  });
});

describe('startup errors', () => {
  const nodeError = (code: string, message: string) => Object.assign(new Error(message), { code });

  it.each([
    ['EADDRINUSE', 'address already in use (stop the other program or choose another port)'],
    ['EADDRNOTAVAIL', 'address not available on this machine'],
    ['EACCES', 'permission denied (ports below 1024 require privileges)'],
    ['ENOTFOUND', 'host name not found'],
  ])('listening: %s', (code, reason) => {
    const cause = nodeError(code, `listen ${code}: 127.0.0.1:9092`);
    const error = new BrokerError(
      'listen',
      `listener "kafka" cannot listen on 127.0.0.1:9092: ${cause.message}`,
      cause,
    );
    expect(startupProblem(error)).toEqual({
      line: `cannot start: listener "kafka" cannot listen on 127.0.0.1:9092: ${reason}`,
      isExpected: true,
    });
  });

  it('a locked data directory is an expected error', () => {
    expect(startupProblem(new StorageError('locked', 'another process has /data open'))).toEqual({
      line: 'cannot start: another process has /data open',
      isExpected: true,
    });
  });

  it("a full disk names the remedies for root's reserve", () => {
    const { line } = startupProblem(new StorageError('disk-full', 'No space left on device'));
    expect(line).toMatch(/No space left on device: .*own partition.*tune2fs -m 0/);
  });

  it('an internal error is marked as unexpected', () => {
    expect(startupProblem(new TypeError('x is not a function\n  at y'))).toEqual({
      line: 'cannot start: x is not a function at y',
      isExpected: false,
    });
    expect(startupProblem(null).isExpected).toBe(false);
  });
});

describe('the banner', () => {
  const info: BannerInfo = {
    version: '1.2.3',
    readyAfterMs: 321.4,
    configFile: 'my.toml',
    dataDirectory: '/srv/data',
    listeners: [
      { name: 'kafka', protocol: 'kafka', host: '127.0.0.1', port: 9092, connections: 0 },
      { name: 'mqtt', protocol: 'mqtt', host: '0.0.0.0', port: 1883, connections: 0 },
      { name: 'admin', protocol: 'http', host: '::1', port: 9640, connections: 0 },
    ],
    recovery: { durationMs: 12, partitions: 17, recoveredBytes: 0, cutBytes: 0, previousStopWasClean: true },
  };

  it('shows listeners, paths, timings and example commands', () => {
    expect(banner(info)).toBe(`Polylog 1.2.3 is ready after 321 ms.

  kafka    127.0.0.1:9092        Kafka clients
  mqtt     0.0.0.0:1883          MQTT 3.1, 3.1.1 and 5 clients
  admin    [::1]:9640            admin HTTP

Dashboard: http://[::1]:9640/
Data directory: /srv/data; recovery took 12 ms (17 partitions, nothing to replay).
Configuration: my.toml

Try these, each in its own terminal:
  mosquitto_sub -h 127.0.0.1 -p 1883 -t '#' -v
  echo 'hello from Kafka' | kcat -P -b 127.0.0.1:9092 -t hello
  curl -s http://[::1]:9640/api/v1/topics/hello/offsets

Press Ctrl-C to stop.
`);
  });

  it('shows the bytes replayed and truncated after a crash', () => {
    const recovery = {
      durationMs: 12,
      partitions: 1,
      recoveredBytes: 5000,
      cutBytes: 17,
      previousStopWasClean: false,
    };
    expect(banner({ ...info, recovery })).toContain(
      'recovery took 12 ms (1 partition, 5000 bytes replayed, 17 bytes of torn writes truncated).',
    );
  });

  it('omits examples for protocols without a listener', () => {
    const text = banner({ ...info, listeners: info.listeners.slice(2) });
    expect(text).not.toMatch(/kcat|mosquitto|hello/);
    expect(text).toContain('curl -s http://[::1]:9640/api/v1/topics\n');
  });
});
