// Permanent and temporary log level overrides.
import { describe, expect, it } from 'vitest';
import { type LevelName, LogLevels } from '../../../src/logging/levels.ts';

function open(configured: 'debug' | 'info' | 'warn' | 'error' = 'info') {
  let now = 1_000;
  const timers = new Map<object, { atMs: number; callback: () => void }>();
  const changes: string[] = [];
  const levels = new LogLevels(
    configured,
    {
      now: () => now,
      setTimer: (delayMs, callback) => {
        const timer = { cancel: () => void timers.delete(timer) };
        timers.set(timer, { atMs: now + delayMs, callback });
        return timer;
      },
    },
    ({ name, level, source }) => void changes.push(`${name} ${level} ${source}`),
  );
  const advance = (ms: number) => {
    now += ms;
    for (const [timer, { atMs, callback }] of [...timers]) {
      if (atMs > now) continue;
      timers.delete(timer);
      callback();
    }
  };
  const view = (name: LevelName) => levels.view(name);
  return { levels, changes, advance, view, timers };
}

describe('levels', () => {
  it('defaults to the configured level', () => {
    const { levels, view } = open('warn');
    expect(view('root')).toEqual({ name: 'root', level: 'warn', source: 'config', untilMs: undefined });
    expect(view('mqtt')).toEqual({ name: 'mqtt', level: 'warn', source: 'root', untilMs: undefined });
    expect([levels.isEnabledAnywhere('info'), levels.isEnabledAnywhere('warn')]).toEqual([false, true]);
  });

  it('overrides one logger only', () => {
    const { levels } = open();
    levels.set('mqtt', 'debug');
    expect(levels.isEnabled('mqtt', 'debug')).toBe(true);
    expect(levels.isEnabled('kafka', 'debug')).toBe(false);
    expect(levels.isEnabledAnywhere('debug')).toBe(true);
    levels.set('mqtt', undefined);
    expect(levels.isEnabledAnywhere('debug')).toBe(false);
  });

  it('inherits from root unless overridden', () => {
    const { levels } = open();
    levels.set('kafka', 'error');
    levels.set('root', 'debug');
    expect(levels.isEnabled('hub', 'debug')).toBe(true);
    expect(levels.isEnabled('kafka', 'warn')).toBe(false);
  });

  it('reverts to the permanent override when a temporary one expires', () => {
    const { levels, advance, changes, view } = open();
    levels.set('storage', 'error');
    levels.set('storage', 'debug', 5_000);
    expect(view('storage')).toMatchObject({ level: 'debug', untilMs: 6_000 });
    advance(4_999);
    expect(levels.isEnabled('storage', 'debug')).toBe(true);
    advance(1);
    expect(view('storage')).toEqual({
      name: 'storage',
      level: 'error',
      source: 'runtime',
      untilMs: undefined,
    });
    expect(changes).toEqual(['storage error runtime', 'storage debug runtime', 'storage error runtime']);
  });

  it('cancels the previous expiry when set again', () => {
    const { levels, advance, view, timers } = open();
    levels.set('root', 'debug', 1_000);
    levels.set('root', 'warn', 9_000);
    advance(1_000);
    expect(view('root').level).toBe('warn');
    levels.set('root', undefined);
    expect(view('root')).toMatchObject({ level: 'info', source: 'config' });
    expect(timers.size).toBe(0);
  });

  it('keeps overrides when the configured level changes', () => {
    const { levels, view } = open();
    levels.set('mqtt', 'debug');
    levels.configure('error');
    expect([view('mqtt').level, view('kafka').level]).toEqual(['debug', 'error']);
  });
});
