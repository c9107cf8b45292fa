// Reads the fields of a packet body in order (section 1.5). A field that extends past the end makes the packet
// malformed.
import { retainHiddenClass } from '../../../../storage/base/hidden-class.ts';
import type { ControlCharacters } from '../../../mapping/utf8.ts';
import { isMqttUtf8 } from '../../../mapping/utf8.ts';
import { malformed } from '../../errors.ts';

export class PacketReader {
  readonly bytes: Buffer;
  at: number;
  readonly end: number;

  constructor(bytes: Buffer, start: number, end: number) {
    this.bytes = bytes;
    this.at = start;
    this.end = end;
  }

  get remaining(): number {
    return this.end - this.at;
  }

  byte(field: string): number {
    this.#requireBytes(1, field);
    return this.bytes[this.at++]!;
  }

  twoByteInteger(field: string): number {
    this.#requireBytes(2, field);
    const value = (this.bytes[this.at]! << 8) | this.bytes[this.at + 1]!;
    this.at += 2;
    return value;
  }

  variableByteInteger(field: string): number {
    let value = 0;
    for (let shift = 0; shift <= 21; shift += 7) {
      const byte = this.byte(field);
      value |= (byte & 0x7f) << shift;
      if (byte >= 0x80) continue;
      // [MQTT-1.5.5-1]
      if (byte === 0 && shift > 0) throw malformed(`${field} is not minimally encoded`);
      return value;
    }
    throw malformed(`${field} is longer than four bytes`);
  }

  string(field: string, controls: ControlCharacters): string {
    const length = this.twoByteInteger(field);
    this.#requireBytes(length, field);
    const start = this.at;
    this.at += length;
    if (!isMqttUtf8(this.bytes, start, this.at, controls)) {
      throw malformed(`${field} is not a valid MQTT UTF-8 string`);
    }
    return this.bytes.toString('utf8', start, this.at);
  }

  /** Returns a copy, so that the input buffer can be released. */
  binary(field: string): Buffer {
    const length = this.twoByteInteger(field);
    this.#requireBytes(length, field);
    this.at += length;
    return Buffer.from(this.bytes.subarray(this.at - length, this.at));
  }

  /** Reads Property Length and returns the end position of the property block. */
  propertiesEnd(): number {
    const length = this.variableByteInteger('Property Length');
    this.#requireBytes(length, 'Properties');
    return this.at + length;
  }

  expectEnd(packet: string): void {
    if (this.at !== this.end) throw malformed(`${packet} has ${this.end - this.at} trailing bytes`);
  }

  #requireBytes(count: number, field: string): void {
    if (this.at + count > this.end) throw malformed(`Packet is truncated in ${field}`);
  }
}

retainHiddenClass(new PacketReader(Buffer.alloc(0), 0, 0));
