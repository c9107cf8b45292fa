// The simulated plant. Each reading is a function of the time, so live readings continue the history.

export interface Sensor {
  readonly clientId: string;
  readonly topic: string;
  /** @param ageMs how long before the demo's start the reading was taken; 0 for a live one */
  payload(timeMs: number, ageMs: number): string;
}

export const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
export const DAY_MS = 24 * HOUR_MS;

const wave = (timeMs: number, periodMs: number, phase = 0): number =>
  Math.sin((2 * Math.PI * timeMs) / periodMs + phase);

/** An irregular value between −1 and 1. */
const noise = (timeMs: number, seed: number): number =>
  (Math.sin(timeMs / 997 + seed * 78.233) * 43_758.5453) % 1;

function boiler(number: number): Sensor {
  return {
    clientId: `boiler-${number}`,
    topic: `plant/${number}/temp`,
    payload(timeMs, ageMs) {
      // One reading of the history is a spike, for a visitor to find and zoom in on.
      const spike = number === 3 && Math.floor(ageMs / MINUTE_MS) === 9 * 60 ? 28 : 0;
      const cycle = 2.5 * wave(timeMs, DAY_MS, number / 3) + 0.6 * wave(timeMs, 3 * HOUR_MS, number);
      const celsius = 44 + 4 * number + cycle + 0.15 * noise(timeMs, number) + spike;
      const pressure = 1.5 + 0.1 * number + 0.04 * cycle + 0.02 * noise(timeMs, -number);
      return JSON.stringify({ celsius: Number(celsius.toFixed(1)), pressure: Number(pressure.toFixed(2)) });
    },
  };
}

export const SENSORS: readonly Sensor[] = [
  ...[1, 2, 3, 4, 5, 6].map(boiler),
  {
    clientId: 'meter',
    topic: 'plant/meter/kilowatts',
    payload: (timeMs) => (120 + 45 * wave(timeMs, DAY_MS, 4) + 8 * noise(timeMs, 9)).toFixed(1),
  },
  {
    clientId: 'pump',
    topic: 'plant/pump/state',
    payload: (timeMs) => (wave(timeMs, 2 * HOUR_MS) > -0.3 ? 'ON' : 'OFF'),
  },
];

/** The device that keeps losing its connection. */
export const FLAPPING_SENSOR: Sensor = {
  clientId: 'yard-sensor',
  topic: 'plant/yard/weather',
  payload: (timeMs) =>
    JSON.stringify({
      celsius: Number((9 + 6 * wave(timeMs, DAY_MS, 4) + 0.3 * noise(timeMs, 11)).toFixed(1)),
      rssi: Math.round(-88 + 5 * noise(timeMs, 12)),
    }),
};
