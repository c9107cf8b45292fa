import { BinaryWriter, WireType } from '@bufbuild/protobuf/wire';

export const INT32 = 3;
export const INT64 = 4;

export interface Metric {
  readonly name?: string;
  readonly alias?: number;
  readonly type?: number;
  readonly timeMs?: number;
  readonly isHistorical?: boolean;
  /** A bigint goes into the 64-bit field. */
  readonly value: number | bigint;
}

/** Encodes a Sparkplug B payload of integer metrics. */
export function sparkplug(...metrics: readonly Metric[]): Buffer {
  const writer = new BinaryWriter();
  for (const { name, alias, type, timeMs, isHistorical, value } of metrics) {
    writer.tag(2, WireType.LengthDelimited).fork();
    if (name !== undefined) writer.tag(1, WireType.LengthDelimited).string(name);
    if (alias !== undefined) writer.tag(2, WireType.Varint).uint64(alias);
    if (type !== undefined) writer.tag(4, WireType.Varint).uint32(type);
    if (timeMs !== undefined) writer.tag(3, WireType.Varint).uint64(timeMs);
    if (isHistorical) writer.tag(5, WireType.Varint).bool(true);
    if (typeof value === 'bigint') writer.tag(11, WireType.Varint).uint64(BigInt.asUintN(64, value));
    else writer.tag(10, WireType.Varint).uint32(value >>> 0);
    writer.join();
  }
  return Buffer.from(writer.finish());
}
