// PUBLISH properties specific to one recipient: its topic alias (section 3.3.2.3.4) and broker-generated user
// properties.
import { PROPERTY } from './properties.ts';

export class PerClientProperties {
  /** The encoded properties are `bytes[0, length)`, without the Property Length prefix. */
  bytes: Buffer = Buffer.alloc(64);
  length = 0;
  /** The client already has the alias, so the topic name is omitted. */
  omitsTopic = false;

  clear(): void {
    this.length = 0;
    this.omitsTopic = false;
  }

  topicAlias(alias: number, clientHasAlias: boolean): void {
    this.omitsTopic = clientHasAlias;
    this.#reserve(3);
    this.bytes[this.length++] = PROPERTY.TOPIC_ALIAS;
    this.length = this.bytes.writeUInt16BE(alias, this.length);
  }

  userProperty(name: string, value: string): void {
    this.#reserve(5 + Buffer.byteLength(name) + Buffer.byteLength(value));
    this.bytes[this.length++] = PROPERTY.USER_PROPERTY;
    this.#writeString(name);
    this.#writeString(value);
  }

  #writeString(text: string): void {
    const written = this.bytes.write(text, this.length + 2, 'utf8');
    this.bytes.writeUInt16BE(written, this.length);
    this.length += 2 + written;
  }

  #reserve(bytes: number): void {
    if (this.length + bytes <= this.bytes.length) return;
    this.bytes = Buffer.concat([this.bytes], (this.length + bytes) * 2);
  }
}

export const NO_CLIENT_PROPERTIES = new PerClientProperties();
