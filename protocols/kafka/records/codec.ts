// Loads a compression codec's native module on first use, which keeps startup fast.
import { runCodec } from './decompression-limits.ts';
import { RecordsError } from './errors.ts';

export class Codec<Native> {
  readonly #name: string;
  readonly #load: () => Promise<Native>;
  #native: Native | undefined;

  constructor(name: string, load: () => Promise<Native>) {
    this.#name = name;
    this.#load = load;
  }

  run(decompress: (native: Native) => Buffer | Promise<Buffer>): Buffer | Promise<Buffer> {
    const native = this.#native;
    if (native !== undefined) return runCodec(this.#name, () => decompress(native));
    return this.#loadNative().then((loadedModule) => runCodec(this.#name, () => decompress(loadedModule)));
  }

  async #loadNative(): Promise<Native> {
    try {
      this.#native = await this.#load();
      return this.#native;
    } catch (cause) {
      throw new RecordsError('unsupported-compression', `The ${this.#name} codec could not be loaded`, {
        cause,
      });
    }
  }
}
