// The keys of a target's objects. See docs/internals/storage-format.md.
import { createHash } from 'node:crypto';

const GENERATION = '[0-9a-f]{8}-[0-9a-f]{12}';
const POINT_PATTERN = new RegExp(`^points/(${GENERATION})/(\\d{10})-(\\d{1,15})-(\\d{1,15})-[0-9a-f]{8}$`);
export const GENERATION_PATTERN = new RegExp(`^${GENERATION}$`);
export const PACK_NAME_PATTERN = /^(\d{10})-[0-9a-f]{8}-\d{1,10}$/;

export interface PointName {
  readonly key: string;
  readonly generation: string;
  /** Counts from 1 within the generation. */
  readonly sequence: number;
  readonly timeMs: number;
  /** How long hubs had run in this generation, by their monotonic clocks. */
  readonly uptimeMs: number;
}

/** The part of a generation's name that all generations of one cluster ID share. */
export function hubTag(clusterId: string): string {
  return createHash('sha256').update(clusterId).digest('hex').slice(0, 8);
}

export function hubTagOf(generation: string): string {
  return generation.slice(0, 8);
}

export function pointPrefix(generation?: string): string {
  return generation === undefined ? 'points/' : `points/${generation}/`;
}

/** Names the report of a damaged pack or manifest. It sorts after the points, where the hub looks before each new one. */
export function reportKey(generation: string, objectKey: string): string {
  return `${pointPrefix(generation)}damaged-${objectKey.slice(objectKey.lastIndexOf('/') + 1)}`;
}

export function packPrefix(generation: string): string {
  return `packs/${generation}/`;
}

/** @param writer eight random hex digits, which keep two writers from ever using one key */
export function pointName(point: Omit<PointName, 'key'>, writer: string): PointName {
  const { generation, sequence, timeMs, uptimeMs } = point;
  return { ...point, key: `${pointPrefix(generation)}${padded(sequence)}-${timeMs}-${uptimeMs}-${writer}` };
}

export function parsePointKey(key: string): PointName | undefined {
  const [, generation, sequence, timeMs, uptimeMs] = POINT_PATTERN.exec(key) ?? [];
  if (generation === undefined) return undefined;
  return { key, generation, sequence: Number(sequence), timeMs: Number(timeMs), uptimeMs: Number(uptimeMs) };
}

/** @param sequence that of the first point that can need the pack */
export function packName(sequence: number, writer: string, number: number): string {
  return `${padded(sequence)}-${writer}-${number}`;
}

/** NaN if the name is not a pack's. */
export function sequenceOfPack(name: string): number {
  return Number(PACK_NAME_PATTERN.exec(name)?.[1]);
}

/** The name by which users select a point. */
export function pointId({ generation, sequence }: PointName): string {
  return `${generation}/${sequence}`;
}

function padded(sequence: number): string {
  return String(sequence).padStart(10, '0');
}
