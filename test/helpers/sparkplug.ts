import { deflateSync, gzipSync } from 'node:zlib';
import { BinaryWriter, WireType } from '@bufbuild/protobuf/wire';

export const INT32 = 3;
export const INT64 = 4;
const STRING = 12;

export interface Metric {
  readonly name?: string;
  readonly alias?: number;
  readonly type?: number;
  readonly timeMs?: number;
  readonly isHistorical?: boolean;
  readonly quality?: number;
  /** A bigint goes into the 64-bit field. */
  readonly value: number | bigint | null;
}

/** Encodes a Sparkplug B payload of integer metrics. */
export function sparkplug(...metrics: readonly Metric[]): Buffer {
  const writer = new BinaryWriter();
  for (const { name, alias, type, timeMs, isHistorical, quality, value } of metrics) {
    writer.tag(2, WireType.LengthDelimited).fork();
    if (name !== undefined) writer.tag(1, WireType.LengthDelimited).string(name);
    if (alias !== undefined) writer.tag(2, WireType.Varint).uint64(alias);
    if (type !== undefined) writer.tag(4, WireType.Varint).uint32(type);
    if (timeMs !== undefined) writer.tag(3, WireType.Varint).uint64(timeMs);
    if (isHistorical) writer.tag(5, WireType.Varint).bool(true);
    if (quality !== undefined) {
      writer.tag(9, WireType.LengthDelimited).fork().tag(1, WireType.LengthDelimited).string('Quality');
      writer.tag(2, WireType.LengthDelimited).fork().tag(1, WireType.Varint).uint32(INT32);
      writer
        .tag(3, WireType.Varint)
        .uint32(quality >>> 0)
        .join()
        .join();
    }
    if (value === null) writer.tag(7, WireType.Varint).bool(true);
    else if (typeof value === 'bigint') writer.tag(11, WireType.Varint).uint64(BigInt.asUintN(64, value));
    else writer.tag(10, WireType.Varint).uint32(value >>> 0);
    writer.join();
  }
  return Buffer.from(writer.finish());
}

/** Wraps a payload as Eclipse Tahu does. Without an algorithm, the wrapper has no metric, which means DEFLATE. */
export function compressed(payload: Buffer, algorithm?: string): Buffer {
  const writer = new BinaryWriter();
  if (algorithm !== undefined) {
    writer.tag(2, WireType.LengthDelimited).fork();
    writer.tag(1, WireType.LengthDelimited).string('algorithm');
    writer.tag(4, WireType.Varint).uint32(STRING);
    writer.tag(15, WireType.LengthDelimited).string(algorithm).join();
  }
  writer.tag(4, WireType.LengthDelimited).string('SPBV1.0_COMPRESSED');
  writer.tag(5, WireType.LengthDelimited).bytes((algorithm === 'GZIP' ? gzipSync : deflateSync)(payload));
  return Buffer.from(writer.finish());
}
