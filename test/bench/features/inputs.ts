// Seeded data in the shapes that a shop and a factory produce.
import { createHash } from 'node:crypto';
import { times } from './site.ts';

export const HOUR_MS = 3_600_000;
const CITIES = ['Lisbon', 'São Paulo', 'Zürich', 'New York', 'Kraków', '東京', 'Nairobi'];
const KINDS = ['pump', 'boiler', 'meter', 'valve', 'chiller'];

const digest = (index: number): Buffer => createHash('sha256').update(`${index}`).digest();

/** Unique, and in no order. */
export const nameOf = (index: number): string =>
  `${KINDS[index % KINDS.length]}-${digest(index).toString('hex', 0, 3)}${index}`;

export const mqttTopicOf = (device: number): string => `plant/line-${device % 20}/${nameOf(device)}`;

/** Spreads records over the day before `endMs`. */
const timeOf = (index: number, count: number, endMs: number): number =>
  Math.floor(endMs - 24 * HOUR_MS * (1 - index / count));

export function orders(count: number, endMs = Date.now()) {
  return times(count, (index) => {
    const random = digest(index);
    const order = {
      id: index,
      status: random[0]! < 8 ? 'refunded' : 'paid',
      total: random.readUInt16BE(1) / 100,
      address: { city: CITIES[random[3]! % CITIES.length], zip: `${random.readUInt16BE(4)}` },
      lines: times(1 + (random[6]! % 3), (line) => ({ sku: `SKU-${random[7 + line]}`, count: 1 + line })),
    };
    return {
      key: `orders/customer-${random.readUInt16BE(10) % 500}`,
      value: JSON.stringify(order),
      headers: [
        { name: 'source', value: random[12]! < 32 ? 'app' : 'web' },
        { name: 'trace', value: random.toString('hex', 16) },
      ],
      timestampMs: timeOf(index, count, endMs),
    };
  });
}

export function readings(count: number, devices: number, endMs = Date.now()) {
  const topics = times(devices, mqttTopicOf);
  return times(count, (index) => ({
    key: topics[index % devices]!,
    value: JSON.stringify({ celsius: 15 + ((index * 7919) % 2000) / 100, kwh: index / 8, state: 'running' }),
    timestampMs: timeOf(index, count, endMs),
  }));
}
